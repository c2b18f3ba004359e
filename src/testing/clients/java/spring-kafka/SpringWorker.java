import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.springframework.kafka.core.DefaultShareConsumerFactory;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.listener.ShareKafkaMessageListenerContainer;

/** Spring's share listener with its default settings: SpringWorker SERVERS GROUP TOPIC. It prints each job, and throws at those that begin with "bad". */
public class SpringWorker {
    public static void main(String[] arguments) throws Exception {
        var consumers = new DefaultShareConsumerFactory<String, String>(Map.of(
            "bootstrap.servers", arguments[0], "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class));
        var properties = new ContainerProperties(arguments[2]);
        properties.setGroupId(arguments[1]);
        properties.setMessageListener((MessageListener<String, String>) record -> {
            System.out.println(record.value());
            if (record.value().startsWith("bad")) {
                throw new IllegalArgumentException(record.value());
            }
        });
        var container = new ShareKafkaMessageListenerContainer<>(consumers, properties);
        container.setConcurrency(2);
        container.start();
        System.in.read();
        System.exit(0);
    }
}
