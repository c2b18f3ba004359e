// The Java applications of applications.py, in one JVM. Each has a SCRAM user of its name, and a file NAME.properties.
//   java Applications.java DIRECTORY REST_PORT
// It reads lines `start NAME SERVERS`, `stop-reading NAME`, `stop-writing NAME` and `stop NAME`, and prints `done` after each.
// Any error of a client ends it.
// What a producer has committed is appended to NAME.sent, and what a consumer has got to NAME.got.

import java.io.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.connect.cli.ConnectDistributed;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

public class Applications {
    static final Duration POLL = Duration.ofMillis(500);
    static final AtomicLong next = new AtomicLong();
    static Path home;
    static String restPort;

    interface Step {
        void run() throws Exception;
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    static Properties settings(String name, String servers, Object... more) throws IOException {
        Properties all = new Properties();
        try (var file = Files.newBufferedReader(home.resolve(name + ".properties"))) {
            all.load(file);
        }
        all.put("bootstrap.servers", servers);
        for (int at = 0; at < more.length; at += 2) all.put(more[at], more[at + 1].toString());
        return all;
    }

    static void note(String file, String line) throws IOException {
        Files.writeString(home.resolve(file), line + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
    }

    static KafkaProducer<String, String> producer(Properties settings) {
        settings.put("max.block.ms", "180000");
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        if (settings.containsKey("transactional.id")) producer.initTransactions();
        return producer;
    }

    /** Repeats a step in a thread until it is closed, and then closes the client. */
    static AutoCloseable repeat(AutoCloseable client, long pauseMs, Step step) {
        AtomicBoolean runs = new AtomicBoolean(true);
        Thread thread = new Thread(() -> {
            try (client) {
                for (; runs.get(); Thread.sleep(pauseMs)) step.run();
            } catch (Throwable error) {
                fail(error);
            }
        });
        thread.start();
        return () -> {
            runs.set(false);
            thread.join();
        };
    }

    /** Transactions that sometimes abort, and a processor that copies them exactly once. It stops first, and so has a backlog. */
    static List<AutoCloseable> payments(String servers) throws Exception {
        var feeder = producer(settings("payments", servers, "transactional.id", "payments-feeder"));
        var copier = producer(settings("payments", servers, "transactional.id", "payments-copier"));
        var consumer = new KafkaConsumer<>(settings("payments", servers, "group.id", "payments", "enable.auto.commit", false,
            "isolation.level", "read_committed", "auto.offset.reset", "earliest"), new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("payments-in"));
        AtomicLong transactions = new AtomicLong();
        AutoCloseable both = () -> {
            consumer.close();
            copier.close();
        };
        return List.of(repeat(both, 500, () -> {
            var records = consumer.poll(POLL);
            if (records.isEmpty()) return;
            copier.beginTransaction();
            records.forEach(record -> copier.send(new ProducerRecord<>("payments-out", record.key(), record.value())));
            copier.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            copier.commitTransaction();
        }), repeat(feeder, 500, () -> {
            String value = "payment " + next.incrementAndGet();
            feeder.beginTransaction();
            feeder.send(new ProducerRecord<>("payments-in", value, value)).get();
            if (transactions.incrementAndGet() % 4 == 0) {
                feeder.abortTransaction();
            } else {
                feeder.commitTransaction();
                note("payments.sent", value);
            }
        }));
    }

    /** Joins orders with their customers. The state directory is new each time, so the tables are restored from the changelogs. */
    static List<AutoCloseable> shop(String servers) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        KTable<String, String> orders = builder.table("shop-orders"), customers = builder.table("shop-customers");
        orders.join(customers, customer -> customer, (customer, name) -> name).toStream().to("shop-joined");
        var streams = new KafkaStreams(builder.build(), settings("shop", servers, "application.id", "shop",
            "processing.guarantee", "exactly_once_v2", "state.dir", Files.createTempDirectory(home, "streams"), "default.dsl.store", "in_memory",
            "commit.interval.ms", 1000, "repartition.purge.interval.ms", 2000, "producer.transaction.timeout.ms", 120_000,
            // With a cache, the join emits its first results again when the customers are flushed.
            "statestore.cache.max.bytes", 0, "consumer.session.timeout.ms", 15_000, "default.key.serde", Serdes.StringSerde.class.getName(),
            "default.value.serde", Serdes.StringSerde.class.getName()));
        streams.setUncaughtExceptionHandler(error -> {
            fail(error);
            return null;
        });
        streams.start();
        var feeder = producer(settings("shop", servers));
        return List.of(streams, repeat(feeder, 500, () -> {
            long number = next.incrementAndGet();
            feeder.send(new ProducerRecord<>("shop-orders", "order " + number, "c" + number % 5)).get();
            note("shop.sent", "order " + number + "\tname of c" + number % 5);
        }));
    }

    /** A worker in distributed mode. Its connectors are stored in its topics. */
    static List<AutoCloseable> connect(String servers) throws Exception {
        String converter = "org.apache.kafka.connect.storage.StringConverter";
        Map<String, String> all = new HashMap<>();
        settings("connect", servers, "group.id", "connect-workers", "listeners", "http://127.0.0.1:" + restPort,
            "config.storage.topic", "connect-configs", "offset.storage.topic", "connect-offsets", "status.storage.topic", "connect-status",
            "offset.storage.partitions", 2, "status.storage.partitions", 1, "key.converter", converter, "value.converter", converter,
            "offset.flush.interval.ms", 1000, "offset.flush.timeout.ms", 60_000, "task.shutdown.graceful.timeout.ms", 60_000,
            "plugin.discovery", "service_load", "consumer.isolation.level", "read_committed", "scheduled.rebalance.max.delay.ms", 0)
            .forEach((key, value) -> all.put((String) key, (String) value));
        settings("connect", servers).forEach((key, value) -> List.of("producer.", "consumer.").forEach(client -> all.put(client + key, (String) value)));
        var worker = new ConnectDistributed().startConnect(all);
        return List.of(worker::stop);
    }

    static List<AutoCloseable> jobs(String servers) throws Exception {
        var worker = new KafkaShareConsumer<>(settings("jobs", servers, "group.id", "jobs"), new StringDeserializer(), new StringDeserializer());
        worker.subscribe(List.of("jobs-queue"));
        var feeder = producer(settings("jobs", servers));
        return List.of(repeat(worker, 1000, () -> {
            for (var record : worker.poll(POLL)) note("jobs.got", record.value());
            worker.commitSync();
        }), repeat(feeder, 300, () -> {
            String value = "job " + next.incrementAndGet();
            feeder.send(new ProducerRecord<>("jobs-queue", value, value)).get();
            note("jobs.sent", value);
        }));
    }

    static void serve() throws Exception {
        Map<String, Deque<AutoCloseable>> running = new HashMap<>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; System.out.println("done")) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "start" -> running.put(words[1], new ArrayDeque<>(switch (words[1]) {
                    case "payments" -> payments(words[2]);
                    case "shop" -> shop(words[2]);
                    case "connect" -> connect(words[2]);
                    default -> jobs(words[2]);
                }));
                case "stop-reading" -> running.get(words[1]).removeFirst().close();
                case "stop-writing" -> running.get(words[1]).removeLast().close();
                default -> {
                    for (AutoCloseable client : running.remove(words[1])) client.close();
                }
            }
        }
    }

    public static void main(String[] arguments) {
        home = Path.of(arguments[0]);
        restPort = arguments[1];
        try {
            serve();
        } catch (Throwable error) {
            fail(error);
        }
    }
}
