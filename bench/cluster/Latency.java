// Measures produce and end-to-end latency with Apache Kafka's Java clients:
//   java -cp 'lib/*' Latency.java SERVERS TOPIC RECORDS_PER_SECOND WARMUP_SECONDS SECONDS
// One producer sends records of 1 KiB to the partitions in turn, and one consumer reads them. Both have their default settings, except
// linger.ms=0. Latency runs from the time at which a record was due, so a stall cannot hide itself by delaying the sender.
// Prints "measuring" after the warm-up, and then one line of JSON with latencies as `coreline bench --json` writes them.

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Latency {
    static final Duration PATIENCE = Duration.ofSeconds(120);

    static void fail(Object why) {
        System.err.println("Latency.java: " + why);
        Runtime.getRuntime().halt(1);
    }

    /** Returns the percentiles of the latencies from record `first` on. */
    static String json(long[] nanos, int first) {
        long[] sorted = Arrays.stream(nanos, first, nanos.length).sorted().toArray();
        String percentiles = DoubleStream.of(50, 99, 99.9, 99.99)
            .mapToObj(percent -> "[" + percent + ", " + sorted[(int) Math.ceil(sorted.length * percent / 100) - 1] / 1000 + "]")
            .collect(Collectors.joining(", "));
        return "{\"count\": " + sorted.length + ", \"percentiles_us\": [" + percentiles + "]}";
    }

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        String servers = args[0], topic = args[1];
        int rate = Integer.parseInt(args[2]), first = rate * Integer.parseInt(args[3]), count = first + rate * Integer.parseInt(args[4]);
        long[] acknowledged = new long[count], received = new long[count];
        var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", servers, "linger.ms", 0), new ByteArraySerializer(), new ByteArraySerializer());
        var consumer = new KafkaConsumer<>(Map.<String, Object>of("bootstrap.servers", servers), new ByteArrayDeserializer(), new ByteArrayDeserializer());
        int partitions = producer.partitionsFor(topic).size();
        List<TopicPartition> all = IntStream.range(0, partitions).mapToObj(index -> new TopicPartition(topic, index)).toList();
        consumer.assign(all);
        consumer.endOffsets(all).forEach(consumer::seek);

        long began = System.nanoTime();
        Thread reader = new Thread(() -> {
            for (int left = count; left > 0; ) {
                ConsumerRecords<byte[], byte[]> records = consumer.poll(PATIENCE);
                long now = System.nanoTime();
                if (records.isEmpty()) fail(left + " records did not reach the consumer");
                for (ConsumerRecord<byte[], byte[]> record : records) {
                    ByteBuffer value = ByteBuffer.wrap(record.value());
                    int number = value.getInt();
                    if (received[number] != 0) fail("record " + number + " was received twice");
                    received[number] = now - value.getLong();
                    left--;
                }
            }
        });
        reader.start();
        // `send` copies the value before it returns.
        byte[] value = new byte[1024];
        new Random(1).nextBytes(value);
        for (int next = 0; next < count; next++) {
            int number = next;
            long due = began + number * 1_000_000_000L / rate;
            if (number == first) System.out.println("measuring");
            while (System.nanoTime() - due < 0) LockSupport.parkNanos(due - System.nanoTime());
            ByteBuffer.wrap(value).putInt(number).putLong(due);
            producer.send(new ProducerRecord<>(topic, number % partitions, null, value), (metadata, error) -> {
                if (error != null) fail(error);
                acknowledged[number] = System.nanoTime() - due;
            });
        }
        producer.close();
        reader.join();
        System.out.println("{\"produce\": " + json(acknowledged, first) + ", \"end_to_end\": " + json(received, first) + "}");
        consumer.close();
    }
}
