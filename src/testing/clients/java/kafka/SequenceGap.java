// Skips sequence numbers in a transaction, as if the log had lost a batch, and prints how the next record ends.
//
//   SequenceGap HOST:PORT TOPIC SKIPPED
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

public class SequenceGap {
    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "transactional.id", "gap");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            var record = new ProducerRecord<String, String>(args[1], 0, null, "a value");
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(record).get();
            Field field = KafkaProducer.class.getDeclaredField("transactionManager");
            field.setAccessible(true);
            // The producer must take the skipped numbers for acknowledged, or it waits for their batches.
            for (String name : new String[] {"incrementSequenceNumber", "maybeUpdateLastAckedSequence"}) {
                Method skip = field.getType().getDeclaredMethod(name, TopicPartition.class, int.class);
                skip.setAccessible(true);
                skip.invoke(field.get(producer), new TopicPartition(args[1], 0), Integer.parseInt(args[2]));
            }
            try {
                // Retries alone would end only after delivery.timeout.ms, which is 120 s.
                producer.send(record).get(30, TimeUnit.SECONDS);
                System.out.println("written");
            } catch (ExecutionException failure) {
                System.out.println(failure.getCause().getClass().getSimpleName());
            }
        }
    }
}
