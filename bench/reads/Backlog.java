// Reads backlogs for scripts/bench/reads, with the default settings of Java's consumer. One JVM serves all runs, and so stays compiled.
//   java Backlog.java SERVERS
// For each line "TOPIC PARTITIONS GROUPS LEAD" of its input, it prints the bytes of all values and the seconds. A group starts when
// the one before it has read LEAD bytes.

import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

public class Backlog {
    static class Group {
        final KafkaConsumer<byte[], byte[]> consumer;
        final CountDownLatch hasLead = new CountDownLatch(1);
        final long records;

        Group(String servers, List<TopicPartition> partitions) {
            consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", servers), new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.assign(partitions);
            records = consumer.endOffsets(partitions).values().stream().mapToLong(end -> end).sum();
            partitions.forEach(partition -> consumer.seek(partition, 0));
        }

        long read(long lead) throws TimeoutException {
            long bytes = 0;
            try {
                for (long left = records; left > 0; ) {
                    var polled = consumer.poll(Duration.ofMinutes(1));
                    if (polled.isEmpty()) throw new TimeoutException(left + " records did not arrive");
                    for (var record : polled) bytes += record.serializedValueSize();
                    left -= polled.count();
                    if (bytes >= lead) hasLead.countDown();
                }
            } finally {
                hasLead.countDown();
            }
            return bytes;
        }
    }

    public static void main(String[] arguments) throws Exception {
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            String topic = input.next();
            var partitions = IntStream.range(0, input.nextInt()).mapToObj(index -> new TopicPartition(topic, index)).toList();
            var groups = IntStream.range(0, input.nextInt()).mapToObj(index -> new Group(arguments[0], partitions)).toList();
            long lead = input.nextLong(), began = System.nanoTime(), bytes = 0;
            var reads = new ArrayList<Future<Long>>();
            for (var group : groups) {
                var read = new FutureTask<>(() -> group.read(lead));
                reads.add(read);
                new Thread(read).start();
                group.hasLead.await();
            }
            for (var read : reads) bytes += read.get();
            double seconds = (System.nanoTime() - began) / 1e9;
            for (var group : groups) group.consumer.close();
            System.out.println(bytes + " " + seconds);
        }
    }
}
