// Measures how long a new member of a running share group waits for its first record: ShareSpeed HOST:PORT GROUP TOPIC.
// The topic must have a backlog for the group. Prints the median and the maximum of 9 members in milliseconds.

import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

public class ShareSpeed {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "group.id", arguments[1]);
        List<Long> times = new ArrayList<>();
        for (int member = 0; member < 10; member++) {
            try (var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                long begun = System.nanoTime();
                consumer.subscribe(List.of(arguments[2]));
                while (consumer.poll(Duration.ofMillis(100)).isEmpty()) {
                    if (System.nanoTime() - begun > 60e9) throw new IllegalStateException("no record within 60 s");
                }
                // The first member loads the classes of the client and creates the group.
                if (member > 0) times.add((System.nanoTime() - begun) / 1_000_000);
                consumer.commitSync();
            }
        }
        Collections.sort(times);
        System.out.println("first_record_ms_median=" + times.get(4) + " first_record_ms_max=" + times.get(8));
    }
}
