// Runs share consumers of Apache Kafka's Java client against a broker: java -cp 'lib/*' Shares.java HOST:PORT.
// Prints what a user observes, which must be the same on every broker.

import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.Consumer;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

public class Shares {
    static final Duration POLL = Duration.ofMillis(100);
    static final long DEADLINE = System.nanoTime() + TimeUnit.SECONDS.toNanos(200);
    static String bootstrap;
    static Admin admin;
    static KafkaProducer<String, String> producer;

    static void checkDeadline(String what) {
        if (System.nanoTime() > DEADLINE) throw new IllegalStateException("timed out waiting for " + what);
    }

    /** Creates a topic, and configures the group of the same name first: a broker that knows the topic knows the settings. */
    static void create(String name, int partitions) throws Exception {
        var settings = Stream.of(new ConfigEntry("share.auto.offset.reset", "earliest"), new ConfigEntry("share.record.lock.duration.ms", "60000"));
        var changes = settings.map(entry -> new AlterConfigOp(entry, AlterConfigOp.OpType.SET)).toList();
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, name), changes)).all().get();
        admin.createTopics(List.of(new NewTopic(name, partitions, (short) 1))).all().get();
    }

    static void produce(String topic, int from, int to) {
        IntStream.range(from, to).forEach(number -> producer.send(new ProducerRecord<>(topic, "k" + number, "" + number)));
        producer.flush();
    }

    static KafkaShareConsumer<String, String> join(String name, Map<String, Object> settings) {
        Map<String, Object> all = new HashMap<>(settings);
        all.putAll(Map.of("bootstrap.servers", bootstrap, "group.id", name));
        var consumer = new KafkaShareConsumer<>(all, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        return consumer;
    }

    /** Waits until the lag is 0 in all partitions of a group. */
    static String drained(String name, int partitions) throws Exception {
        while (true) {
            var offsets = admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(name).get();
            if (offsets.values().stream().filter(info -> info != null && info.lag().equals(Optional.of(0L))).count() == partitions) return "no lag";
            checkDeadline("the lag of " + name + ": " + offsets);
            Thread.sleep(100);
        }
    }

    static String implicit() throws Exception {
        create("js-implicit", 3);
        produce("js-implicit", 0, 3000);
        List<String> values = new ArrayList<>();
        try (var consumer = join("js-implicit", Map.of())) {
            while (values.size() < 3000) {
                consumer.poll(POLL).forEach(record -> values.add(record.value()));
                checkDeadline("3000 records");
            }
            consumer.commitSync();
        }
        return "implicit: " + values.size() + " records, " + new HashSet<>(values).size() + " different, " + drained("js-implicit", 3);
    }

    static String explicit() throws Exception {
        create("js-explicit", 1);
        produce("js-explicit", 0, 4);
        Map<String, List<String>> seen = new TreeMap<>();
        Set<String> errors = new TreeSet<>();
        try (var consumer = join("js-explicit", Map.of("share.acknowledgement.mode", "explicit"))) {
            // Record 0 is accepted, 1 is released until the delivery limit, 2 is rejected, and 3 is renewed once.
            while (seen.values().stream().mapToInt(List::size).sum() < 9) {
                for (var record : consumer.poll(POLL)) {
                    var history = seen.computeIfAbsent(record.value(), value -> new ArrayList<>());
                    var type = switch (record.value()) {
                        case "1" -> AcknowledgeType.RELEASE;
                        case "2" -> AcknowledgeType.REJECT;
                        case "3" -> history.isEmpty() ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
                        default -> AcknowledgeType.ACCEPT;
                    };
                    history.add(type + " " + record.deliveryCount().orElseThrow());
                    consumer.acknowledge(record, type);
                }
                consumer.commitSync().values().forEach(error -> error.ifPresent(cause -> errors.add(cause.toString())));
                checkDeadline("9 deliveries: " + seen);
            }
            return "explicit: " + seen + ", errors " + errors + ", lock " + consumer.acquisitionLockTimeoutMs() + ", " + drained("js-explicit", 1);
        }
    }

    /** Each of more consumers than partitions gets work, and no record is delivered twice. */
    static String many() throws Exception {
        create("js-many", 1);
        Map<Integer, Integer> largestPolls = new ConcurrentHashMap<>();
        Queue<String> values = new ConcurrentLinkedQueue<>();
        var done = new CountDownLatch(1);
        Consumer<Integer> work = number -> {
            try (var consumer = join("js-many", Map.of("share.acquire.mode", "record_limit", "max.poll.records", 2))) {
                while (done.getCount() > 0) {
                    var records = consumer.poll(POLL);
                    consumer.commitSync();
                    records.forEach(record -> values.add(record.value()));
                    if (!records.isEmpty()) largestPolls.merge(number, records.count(), Math::max);
                }
            }
        };
        var workers = IntStream.range(0, 4).mapToObj(number -> new Thread(() -> work.accept(number))).toList();
        workers.forEach(Thread::start);
        int sent = 0;
        try {
            while (largestPolls.size() < 4 || values.size() < sent) {
                if (largestPolls.size() < 4 && values.size() >= sent) produce("js-many", sent, sent += 20);
                checkDeadline("work for all: " + largestPolls);
                Thread.sleep(20);
            }
        } finally {
            done.countDown();
        }
        for (var worker : workers) worker.join();
        return "many: at most " + Collections.max(largestPolls.values()) + " in a poll, " + (values.size() - new HashSet<>(values).size())
            + " twice, " + (sent - new HashSet<>(values).size()) + " missing, " + drained("js-many", 1);
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap);
        var threads = Executors.newCachedThreadPool();
        try (var a = Admin.create(settings); var p = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            admin = a;
            producer = p;
            for (var result : threads.invokeAll(List.<Callable<String>>of(Shares::implicit, Shares::explicit, Shares::many))) {
                System.out.println(result.get());
            }
        } finally {
            threads.shutdownNow();
        }
    }
}
