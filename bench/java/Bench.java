// The measurements of scripts/bench/mirror that need clients.
//   java Bench.java fill SERVERS TOPIC RECORDS         writes records of 1 KiB to a new topic with 12 partitions
//   java Bench.java await SERVERS TOPIC RECORDS        returns when the topic has that many
//   java Bench.java lag SOURCE TARGET SECONDS          at 10 MB/s: from the source's acknowledgement to a consumer of the mirror
//   java Bench.java promote SOURCE TARGET PARTITIONS   from the last write at the source to the first one at the mirror
//   java Bench.java copy SOURCE TARGET PARTITIONS      writes 50 KiB to each partition, and then mirrors them
// Environment: CORELINE_BIN.

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Bench {
    static final int PARTITIONS = 12;

    static KafkaProducer<byte[], byte[]> producer(String servers, int batchBytes) {
        return new KafkaProducer<>(Map.of("bootstrap.servers", servers, "batch.size", batchBytes), new ByteArraySerializer(), new ByteArraySerializer());
    }

    static KafkaConsumer<byte[], byte[]> consumer(String servers) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "auto.offset.reset", "earliest", "allow.auto.create.topics", false);
        return new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    static List<TopicPartition> partitions(String topic, int count) {
        return IntStream.range(0, count).mapToObj(index -> new TopicPartition(topic, index)).toList();
    }

    static void create(String servers, String topic, int partitions) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", servers))) {
            admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 1))).all().get();
        }
    }

    static void mirror(String target, String... arguments) throws Exception {
        Stream<String> command = Stream.of(System.getenv("CORELINE_BIN"), "mirror", "--bootstrap-server", target);
        var builder = new ProcessBuilder(Stream.concat(command, Stream.of(arguments)).toList());
        int status = builder.redirectOutput(ProcessBuilder.Redirect.DISCARD).redirectError(ProcessBuilder.Redirect.INHERIT).start().waitFor();
        if (status != 0) throw new AssertionError("coreline mirror " + arguments[0] + " failed");
    }

    static void fill(String servers, String topic, int records) throws Exception {
        create(servers, topic, PARTITIONS);
        byte[] value = new byte[1024];
        new Random(1).nextBytes(value);
        try (var producer = producer(servers, 16384)) {
            for (int number = 0; number < records; number++) producer.send(new ProducerRecord<>(topic, value));
        }
    }

    static void await(String servers, String topic, int partitions, int records) throws Exception {
        try (var consumer = consumer(servers)) {
            var all = partitions(topic, partitions);
            while (consumer.endOffsets(all, Duration.ofMinutes(10)).values().stream().mapToLong(end -> end).sum() < records) Thread.sleep(200);
        }
    }

    static void lag(String source, String target, int seconds) throws Exception {
        int rate = 10_000, records = rate * seconds, warmUp = records / 4;
        create(source, "lag", PARTITIONS);
        mirror(target, "create", "lag", "--from", source, "--topics", "lag");
        AtomicLongArray acknowledged = new AtomicLongArray(records);
        Thread writer = new Thread(() -> {
            try (var producer = producer(source, 16384)) {
                long began = System.nanoTime();
                for (int number = 0; number < records; number++) {
                    LockSupport.parkNanos(began + number * (1_000_000_000L / rate) - System.nanoTime());
                    int own = number;
                    byte[] value = ByteBuffer.allocate(1000).putInt(number).array();
                    producer.send(new ProducerRecord<>("lag", value), (metadata, error) -> acknowledged.set(own, System.nanoTime()));
                }
            }
        });
        long[] received = new long[records];
        try (var consumer = consumer(target)) {
            consumer.assign(partitions("lag", PARTITIONS));
            writer.start();
            for (int count = 0; count < records; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    received[ByteBuffer.wrap(record.value()).getInt()] = System.nanoTime();
                    count++;
                }
            }
        }
        writer.join();
        long[] lags = IntStream.range(warmUp, records).mapToLong(number -> received[number] - acknowledged.get(number)).sorted().toArray();
        System.out.printf("lag at 10 MB/s: p50 %.1f ms, p99 %.1f ms%n", lags[lags.length / 2] / 1e6, lags[lags.length / 100 * 99] / 1e6);
    }

    static void promote(String source, String target, int partitions) throws Exception {
        create(source, "wide", partitions);
        mirror(target, "create", "wide", "--from", source, "--topics", "wide");
        try (var there = producer(source, 1024); var here = producer(target, 1024)) {
            for (int round = 0; round < 2; round++) {
                await(target, "wide", partitions, round * partitions);
                for (int index = 0; index < partitions; index++) there.send(new ProducerRecord<>("wide", index, null, new byte[100]));
                there.flush();
            }
            long began = System.nanoTime();
            mirror(target, "promote", "wide");
            here.send(new ProducerRecord<>("wide", new byte[100])).get();
            System.out.printf("promotion of %d partitions: %.1f s%n", partitions, (System.nanoTime() - began) / 1e9);
        }
    }

    static void copy(String source, String target, int partitions) throws Exception {
        int records = 50 * partitions;
        create(source, "many", partitions);
        try (var producer = producer(source, 16384)) {
            for (int number = 0; number < records; number++) producer.send(new ProducerRecord<>("many", number / 50, null, new byte[1024]));
        }
        mirror(target, "create", "many", "--from", source, "--topics", "many");
        await(target, "many", partitions, records);
        mirror(target, "promote", "many");
    }

    public static void main(String[] arguments) throws Exception {
        int number = Integer.parseInt(arguments[3]);
        switch (arguments[0]) {
            case "fill" -> fill(arguments[1], arguments[2], number);
            case "await" -> await(arguments[1], arguments[2], PARTITIONS, number);
            case "lag" -> lag(arguments[1], arguments[2], number);
            case "promote" -> promote(arguments[1], arguments[2], number);
            case "copy" -> copy(arguments[1], arguments[2], number);
            default -> throw new IllegalArgumentException("expected fill, await, lag, promote or copy, found " + arguments[0]);
        }
    }
}
