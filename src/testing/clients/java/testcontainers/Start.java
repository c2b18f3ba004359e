import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts an image with Testcontainers for Java, prints its address, and removes it at the end of the input. */
public class Start {
    public static void main(String[] arguments) throws Exception {
        DockerImageName image = DockerImageName.parse(arguments[0]);
        if (arguments[1].equals("apache")) {
            try (var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"))) {
                kafka.start();
                serve(kafka.getBootstrapServers());
            }
        } else {
            try (var kafka = new ConfluentKafkaContainer(image.asCompatibleSubstituteFor("confluentinc/cp-kafka"))) {
                kafka.start();
                serve(kafka.getBootstrapServers());
            }
        }
    }

    private static void serve(String address) throws Exception {
        System.out.println(address);
        System.in.readAllBytes();
    }
}
