// A migration with real clients, as in src/docs/migration.md: applications run against the source while it is mirrored and
// brokers are killed, and continue against the mirror after its promotion. Nothing may be lost, duplicated or read again.
//   java Drill.java SOURCE TARGET DIRECTORY [PROTOCOL…]
// Environment: CORELINE_BIN; FAULTS, shell commands separated by newlines that run while the applications do;
// BACK=1 if the source is Coreline: the mirror is then reversed, and the applications return to the source.

import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.function.Function;
import java.util.regex.*;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;

public class Drill {
    static final Duration PATIENCE = Duration.ofSeconds(180);
    static final int KEYS = 20;
    static final List<String> READ = List.of("orders", "events");

    /** The values that were committed to the topics in READ, and the expected contents of the topics state and counts. */
    static final Set<String> written = ConcurrentHashMap.newKeySet();
    static final Map<String, String> state = new ConcurrentHashMap<>();
    static final Map<String, Long> counts = new ConcurrentHashMap<>();
    static final AtomicLong next = new AtomicLong();
    static String source, target, directory;
    static List<String> protocols;
    static final boolean goesBack = System.getenv("BACK") != null;
    /** For each cluster that the applications have run against, in order: the values that each group has read there. */
    static final List<Map<String, Queue<String>>> read = new ArrayList<>();
    /** The id of each schema, by subject. */
    static final Map<String, String> schemas = new HashMap<>();

    interface Step {
        void run() throws Exception;
    }

    static void check(boolean holds, String what) {
        if (!holds) throw new AssertionError(what);
    }

    static void await(String what, Callable<Boolean> holds) throws Exception {
        Exception last = null;
        for (long until = System.nanoTime() + PATIENCE.toNanos(); System.nanoTime() < until; Thread.sleep(200)) {
            try {
                if (holds.call()) {
                    System.out.println("ok: " + what);
                    return;
                }
            } catch (ExecutionException | org.apache.kafka.common.KafkaException error) {
                last = error;
            }
        }
        throw new AssertionError("timed out: " + what + "\n" + mirror(0, "describe", "drill", "--partitions"), last);
    }

    static String run(int status, List<String> command) throws Exception {
        Process process = new ProcessBuilder(command).redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes());
        check(process.waitFor() == status, command + " exited with " + process.exitValue() + ":\n" + output);
        return output;
    }

    static String mirror(int status, String... arguments) throws Exception {
        return coreline(status, "mirror", target, arguments);
    }

    static String coreline(int status, String name, String servers, String... arguments) throws Exception {
        Stream<String> command = Stream.of(System.getenv("CORELINE_BIN"), name, "--bootstrap-server", servers);
        return run(status, Stream.concat(command, Stream.of(arguments)).toList());
    }

    static String find(String pattern, String text) {
        Matcher matcher = Pattern.compile(pattern).matcher(text);
        check(matcher.find(), "expected " + pattern + ", found " + text);
        return matcher.group(1);
    }

    /** Checks that a cluster has all schemas with their ids, and that a new one gets another id. */
    static void registerSchema(String servers) throws Exception {
        for (var schema : schemas.entrySet()) {
            String id = find("\"id\": ?(\\d+)", coreline(0, "schema", servers, "show", schema.getKey(), "--json"));
            check(id.equals(schema.getValue()), schema + " has id " + id);
        }
        String subject = "subject" + schemas.size();
        Path file = Files.writeString(Path.of(directory, subject), "{\"type\": \"fixed\", \"size\": 1, \"name\": \"" + subject + "\"}");
        String id = find("\"id\": ?(\\d+)", coreline(0, "schema", servers, "register", subject, file.toString(), "--json"));
        check(!schemas.containsValue(id), "schema id " + id + " is used again");
        schemas.put(subject, id);
    }

    static Map<String, Object> settings(String servers, Object... more) {
        Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", servers));
        for (int at = 0; at < more.length; at += 2) all.put((String) more[at], more[at + 1]);
        return all;
    }

    static KafkaProducer<String, String> producer(String servers, Object... more) {
        return new KafkaProducer<>(settings(servers, more), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(String servers, Object... more) {
        return new KafkaConsumer<>(settings(servers, more), new StringDeserializer(), new StringDeserializer());
    }

    /** Repeats a step in a thread until it is closed. Any failure ends the drill. */
    static AutoCloseable repeat(AutoCloseable client, Step step) {
        AtomicBoolean runs = new AtomicBoolean(true);
        Thread thread = new Thread(() -> {
            try (client) {
                while (runs.get()) step.run();
            } catch (Throwable error) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
        thread.start();
        return () -> {
            runs.set(false);
            thread.join();
        };
    }

    static void closeAll(List<AutoCloseable> all) throws Exception {
        for (AutoCloseable one : all) one.close();
    }

    /** Two transactional producers whose transactions interleave and sometimes abort, and an idempotent one. */
    static List<AutoCloseable> producers(String servers) {
        List<AutoCloseable> all = new ArrayList<>();
        for (String codec : List.of("lz4", "none")) {
            var producer = producer(servers, "transactional.id", "orders-" + codec, "compression.type", codec, "max.block.ms", 180_000);
            producer.initTransactions();
            AtomicLong transactions = new AtomicLong();
            all.add(repeat(producer, () -> {
                Map<String, String> keys = new HashMap<>();
                producer.beginTransaction();
                for (int count = 0; count < 5; count++) {
                    long number = next.incrementAndGet();
                    keys.put("order " + number, "k" + number % KEYS);
                    producer.send(new ProducerRecord<>("orders", "k" + number % KEYS, "order " + number));
                }
                producer.flush();
                if (transactions.incrementAndGet() % 4 == 0) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                    written.addAll(keys.keySet());
                    keys.values().forEach(key -> counts.merge(key, 1L, Long::sum));
                }
                Thread.sleep(30);
            }));
        }
        var producer = producer(servers, "compression.type", "zstd");
        all.add(repeat(producer, () -> {
            long number = next.incrementAndGet();
            String key = "k" + number % KEYS, value = number % 7 == 0 ? null : "state " + number;
            var event = producer.send(new ProducerRecord<>("events", key, "event " + number));
            producer.send(new ProducerRecord<>("state", key, value)).get();
            event.get();
            written.add("event " + number);
            state.compute(key, (k, before) -> value);
            Thread.sleep(10);
        }));
        return all;
    }

    /** One group for each protocol. */
    static List<AutoCloseable> consumers(String servers) {
        List<AutoCloseable> all = new ArrayList<>();
        Map<String, Queue<String>> byGroup = new HashMap<>();
        read.add(byGroup);
        for (String protocol : protocols) {
            var consumer = consumer(servers, "group.id", protocol, "group.protocol", protocol, "enable.auto.commit", false,
                "isolation.level", "read_committed", "auto.offset.reset", "earliest");
            consumer.subscribe(READ);
            Queue<String> values = byGroup.computeIfAbsent(protocol, p -> new ConcurrentLinkedQueue<>());
            AutoCloseable commitAndClose = () -> {
                consumer.commitSync(PATIENCE);
                consumer.close();
            };
            all.add(repeat(commitAndClose, () -> {
                consumer.poll(Duration.ofMillis(200)).forEach(record -> values.add(record.value()));
                consumer.commitAsync((offsets, error) -> {});
            }));
        }
        return all;
    }

    /** Counts orders by key. Its directory is new each time, so the counts are restored from the changelog. */
    static KafkaStreams streams(String servers) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("orders").groupBy((key, value) -> key).count().mapValues(String::valueOf).toStream().to("counts");
        Properties properties = new Properties();
        properties.putAll(settings(servers, "application.id", "counter", "processing.guarantee", "exactly_once_v2",
            "state.dir", Files.createTempDirectory(Path.of(directory), "streams").toString(), "commit.interval.ms", 200,
            "repartition.purge.interval.ms", 1000, "producer.transaction.timeout.ms", 60_000,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        KafkaStreams streams = new KafkaStreams(builder.build(), properties);
        streams.start();
        return streams;
    }

    static List<ConsumerRecord<String, String>> readAll(String servers, String topic, String isolation) {
        try (var consumer = consumer(servers, "isolation.level", isolation, "fetch.max.wait.ms", 20, "auto.offset.reset", "earliest")) {
            var partitions = consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
            consumer.assign(partitions);
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
            List<ConsumerRecord<String, String>> all = new ArrayList<>();
            long until = System.nanoTime() + PATIENCE.toNanos();
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                check(System.nanoTime() < until, "cannot read " + topic + " at " + servers);
                consumer.poll(Duration.ofMillis(50)).forEach(all::add);
            }
            return all;
        }
    }

    static Set<String> exactly(String servers, String topic, String isolation) {
        return readAll(servers, topic, isolation).stream()
            .map(r -> r.partition() + " " + r.offset() + " " + r.timestamp() + " " + r.key() + " " + r.value()).collect(Collectors.toSet());
    }

    static Map<String, String> table(String servers, String topic) {
        Map<String, String> table = new HashMap<>();
        readAll(servers, topic, "read_committed").forEach(record -> table.compute(record.key(), (key, before) -> record.value()));
        return table;
    }

    static long offset(Admin admin, String topic, OffsetSpec which) throws Exception {
        TopicPartition partition = new TopicPartition(topic, 0);
        return admin.listOffsets(Map.of(partition, which)).partitionResult(partition).get().offset();
    }

    static void awaitMoreRecords() throws Exception {
        int wanted = written.size() + 150;
        await("producers write", () -> written.size() > wanted);
    }

    static NewTopic topic(String name, int partitions) {
        return new NewTopic(name, Optional.of(partitions), Optional.empty());
    }

    /** Topics whose first records are gone before the mirror begins: one from the middle of a batch, and one entirely. */
    static void prepare(Admin there) throws Exception {
        var compacted = Map.of("cleanup.policy", "compact", "segment.ms", "500", "min.cleanable.dirty.ratio", "0.01");
        there.createTopics(List.of(topic("orders", 3), topic("events", 2), topic("counts", 2), topic("state", 2).configs(compacted),
            topic("trimmed", 1), topic("emptied", 1), topic("doomed", 1))).all().get();
        try (var producer = producer(source, "linger.ms", 1000)) {
            for (int batch = 0; batch < 3; batch++) {
                for (int number = 0; number < 30; number++) producer.send(new ProducerRecord<>(List.of("trimmed", "emptied", "doomed").get(number % 3), "v" + number));
                producer.flush();
            }
        }
        trim(there, "trimmed", 15);
        trim(there, "emptied", 30);
    }

    static void trim(Admin admin, String topic, long offset) throws Exception {
        admin.deleteRecords(Map.of(new TopicPartition(topic, 0), RecordsToDelete.beforeOffset(offset))).all().get();
    }

    static void checkReadOnly() throws Exception {
        try (var producer = producer(target)) {
            producer.send(new ProducerRecord<>("events", "refused")).get();
            check(false, "a mirrored topic accepted a record");
        } catch (ExecutionException error) {
            check(error.getCause() instanceof PolicyViolationException && error.getMessage().contains("read-only"), error.toString());
        }
    }

    static void checkFollowing(Admin there, Admin here) throws Exception {
        await("the log starts are those of the source", () ->
            offset(here, "trimmed", OffsetSpec.earliest()) == 15 && offset(here, "emptied", OffsetSpec.earliest()) == 30
                && offset(here, "doomed", OffsetSpec.latest()) == 30);
        trim(there, "trimmed", 22);
        there.createTopics(List.of(topic("late", 1).configs(Map.of("retention.ms", "123456789")))).all().get();
        there.createPartitions(Map.of("trimmed", NewPartitions.increaseTo(2))).all().get();
        there.deleteTopics(List.of("doomed")).all().get();
        await("a log start follows", () -> offset(here, "trimmed", OffsetSpec.earliest()) == 22);
        await("a new partition follows", () -> here.describeTopics(List.of("trimmed")).allTopicNames().get().get("trimmed").partitions().size() == 2);
        await("a new topic follows with its settings", () -> setting(here, "late", "retention.ms").equals("123456789"));
        await("a deleted topic stops", () -> mirror(0, "describe", "drill").contains("the topic was deleted at the source"));
        check(readAll(target, "doomed", "read_committed").size() == 30, "the stopped topic keeps its records");
        here.deleteTopics(List.of("doomed")).all().get();
        // The mirror's last listing of the source may still have it, and `verify` would miss it here.
        await("the mirror forgets the topic", () -> !mirror(0, "describe", "drill", "--json").contains("\"doomed\""));
    }

    static String setting(Admin admin, String topic, String key) throws Exception {
        ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        return admin.describeConfigs(List.of(resource)).all().get().get(resource).get(key).value();
    }

    /** All clients, running against one cluster. */
    static class Applications {
        final String servers;
        final List<AutoCloseable> producers, consumers;
        final KafkaStreams streams;

        Applications(String servers) throws Exception {
            this.servers = servers;
            registerSchema(servers);
            producers = producers(servers);
            consumers = consumers(servers);
            streams = streams(servers);
            awaitMoreRecords();
        }

        void awaitProgress() throws Exception {
            int counted = readAll(servers, "counts", "read_committed").size();
            await("consumers and Streams have made progress", () -> read.get(read.size() - 1).values().stream().allMatch(values -> values.size() > 100)
                && readAll(servers, "counts", "read_committed").size() > counted);
        }

        void stopReading() throws Exception {
            streams.close();
            closeAll(consumers);
        }

        void stopWriting() throws Exception {
            awaitMoreRecords();
            closeAll(producers);
        }

        /** Stops, and checks the results of all runs together. */
        void finish() throws Exception {
            stopWriting();
            for (String protocol : protocols) {
                await("group " + protocol + " has read the rest", () ->
                    read.stream().flatMap(run -> run.get(protocol).stream()).collect(Collectors.toSet()).containsAll(written));
                // In the first run, brokers were killed, after which a consumer may read again what it has not committed.
                Set<String> seen = new HashSet<>(read.get(0).get(protocol));
                read.stream().skip(1).flatMap(run -> run.get(protocol).stream())
                    .forEach(value -> check(seen.add(value), "group " + protocol + " read " + value + " again"));
                check(seen.equals(written), "group " + protocol + " read aborted records");
            }
            Map<String, String> expected = counts.entrySet().stream().collect(Collectors.toMap(Map.Entry::getKey, entry -> entry.getValue().toString()));
            await("the counts of Streams are right", () -> table(servers, "counts").equals(expected));
            check(table(servers, "state").equals(state), "the compacted topic differs after the promotion");
            for (String topic : READ) {
                List<String> values = readAll(servers, topic, "read_committed").stream().map(ConsumerRecord::value).toList();
                check(new HashSet<>(values).size() == values.size(), topic + " has a record twice");
            }
            stopReading();
        }
    }

    static void checkSame(String promoted) throws Exception {
        for (String topic : List.of("orders", "events", "counts", "trimmed", "emptied", "late")) {
            for (String isolation : List.of("read_uncommitted", "read_committed")) {
                check(exactly(source, topic, isolation).equals(exactly(target, topic, isolation)), topic + " differs with " + isolation);
            }
        }
        check(table(promoted, "state").equals(state), "the compacted topic differs");
    }

    /** Makes the source a mirror of the target. Returns the records that this has set aside, as text. */
    static String reverse(String name, String... flags) throws Exception {
        var words = Stream.concat(Stream.of("reverse", name, "--from", target, "--timeout", "180"), Stream.of(flags));
        String report = coreline(0, "mirror", source, words.toArray(String[]::new));
        System.out.print(report);
        check(report.split("were never mirrored").length == 2, "expected one partition with records to set aside");
        try (var files = Files.list(Path.of(find("set aside on broker \\d+ in (\\S+)", report)))) {
            Stream<String> command = Stream.of(System.getenv("CORELINE_BIN"), "log", "dump", "--print-data-log");
            return run(0, Stream.concat(command, files.map(Path::toString)).toList());
        }
    }

    /** Returns the applications to the source while they run against the target. */
    static Applications goBack(Applications applications, Admin there) throws Exception {
        check(reverse("back").contains("payload: stray"), "the late write is not set aside");
        await("the alert ends", () -> !mirror(0, "describe", "drill").contains("not mirrored"));
        applications.awaitProgress();
        System.out.print(coreline(0, "mirror", source, "verify", "back"));
        applications.stopReading();
        applications.stopWriting();
        // Its offsets are not copied while it has a member.
        await("the session of Streams at the source has ended", () ->
            there.describeConsumerGroups(List.of("counter")).all().get().get("counter").members().isEmpty());
        System.out.print(coreline(0, "mirror", source, "promote", "back", "--timeout", "180"));
        checkSame(source);
        return new Applications(source);
    }

    static void drill(Admin there, Admin here) throws Exception {
        prepare(there);
        // These get producer ids that the source uses, too.
        for (String codec : List.of("lz4", "none")) {
            try (var early = producer(target, "transactional.id", "orders-" + codec)) {
                early.initTransactions();
            }
        }
        Applications applications = new Applications(source);
        System.out.print(mirror(0, "plan", "--from", source) + mirror(0, "create", "drill", "--from", source));
        checkFollowing(there, here);
        checkReadOnly();
        registerSchema(source);
        for (String fault : System.getenv().getOrDefault("FAULTS", "").lines().toList()) {
            System.out.println("fault: " + fault);
            run(0, List.of("bash", "-c", fault));
            awaitMoreRecords();
        }
        applications.awaitProgress();
        System.out.print(mirror(0, "verify", "drill"));

        // Consumers stop first here, so that they have a backlog to continue with.
        applications.stopReading();
        try (var open = producer(source, "transactional.id", "open")) {
            open.initTransactions();
            open.beginTransaction();
            open.send(new ProducerRecord<>("late", "aborted")).get();
            check(mirror(1, "promote", "drill", "--timeout", "2").contains("Nothing was changed"), "promoted despite an open transaction");
            open.abortTransaction();
        }
        applications.stopWriting();
        ConfigResource late = new ConfigResource(ConfigResource.Type.TOPIC, "late");
        there.incrementalAlterConfigs(Map.of(late, List.of(new AlterConfigOp(new ConfigEntry("retention.ms", "987654321"), AlterConfigOp.OpType.SET)))).all().get();
        await("the source has the new setting", () -> setting(there, "late", "retention.ms").equals("987654321"));
        long began = System.nanoTime();
        System.out.print(mirror(0, "promote", "drill", "--timeout", "180"));
        System.out.printf("the promotion took %.1f s%n", (System.nanoTime() - began) / 1e9);
        checkSame(target);
        check(offset(here, "emptied", OffsetSpec.latest()) == 30, "an empty topic continues at the source's offset");

        applications = new Applications(target);
        try (var stray = producer(source)) {
            stray.send(new ProducerRecord<>("events", "stray")).get();
        }
        await("a late write at the source is reported", () -> mirror(0, "describe", "drill").contains("the source has 1 offsets that were not mirrored"));
        (goesBack ? goBack(applications, there) : applications).finish();
        System.out.print(mirror(0, "describe", "drill") + mirror(0, "delete", "drill"));
    }

    /** The mirror stops at the second transaction, which is open. So it has the first one's record, but not its marker. */
    static void forcedPromotion(Admin there) throws Exception {
        there.createTopics(List.of(topic("forced", 1))).all().get();
        try (var first = producer(source, "transactional.id", "first"); var second = producer(source, "transactional.id", "second")) {
            for (var producer : List.of(first, second)) {
                producer.initTransactions();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("forced", "undecided")).get();
            }
            first.commitTransaction();
            mirror(0, "create", "forced", "--from", source, "--topics", "forced");
            await("the first record is mirrored", () -> mirror(0, "describe", "forced", "--partitions", "--json").contains("\"end\": 1"));
            String report = mirror(0, "promote", "forced", "--force");
            System.out.print(report);
            check(report.contains("offsets are missing; open transactions from offset 0 on are aborted"), report);
            second.abortTransaction();
        }
        try (var producer = producer(target)) {
            producer.send(new ProducerRecord<>("forced", "new")).get();
        }
        Function<String, List<String>> values = servers -> readAll(servers, "forced", "read_committed").stream().map(ConsumerRecord::value).toList();
        check(values.apply(target).equals(List.of("new")), "the transaction is not aborted");
        if (goesBack) {
            // Since the drill's mirror was deleted, each cluster has a _schemas of its own, which would block the promotion.
            check(reverse("forced", "--topics", "forced", "--no-schemas").contains("endTxnMarker: COMMIT"), "the commit marker is not set aside");
            System.out.print(coreline(0, "mirror", source, "promote", "forced"));
            check(values.apply(source).equals(List.of("new")), "the transaction is not aborted at the source");
        }
    }

    public static void main(String[] arguments) {
        source = arguments[0];
        target = arguments[1];
        directory = arguments[2];
        protocols = List.of(arguments).subList(3, arguments.length);
        try (Admin there = Admin.create(settings(source)); Admin here = Admin.create(settings(target))) {
            drill(there, here);
            forcedPromotion(there);
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        System.out.println("passed: " + written.size() + " records");
    }
}
