import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Runs KafkaShareConsumers for share_clients.py. A line "ID METHOD ARGUMENT..." gets the response "ID ok WORD..." or "ID error WHY". */
public class ShareConsumers {
    private final ExecutorService thread = Executors.newSingleThreadExecutor();
    private final List<ConsumerRecord<byte[], byte[]>> polled = new ArrayList<>();
    private KafkaShareConsumer<byte[], byte[]> consumer;

    public static void main(String[] arguments) throws Exception {
        var all = new HashMap<String, ShareConsumers>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            var words = List.of(line.split(" "));
            var one = all.computeIfAbsent(words.get(0), id -> new ShareConsumers());
            one.thread.execute(() -> {
                try {
                    System.out.println(words.get(0) + " ok " + String.join(" ", one.call(words.get(1), words.subList(2, words.size()))));
                } catch (RuntimeException error) {
                    System.out.println(words.get(0) + " error " + error.toString().replace('\n', ' '));
                }
            });
        }
        System.exit(0);
    }

    private List<String> call(String method, List<String> arguments) {
        var result = new ArrayList<String>();
        switch (method) {
            case "new" -> {
                Map<String, Object> settings = new HashMap<>();
                arguments.forEach(setting -> settings.put(setting.split("=", 2)[0], setting.split("=", 2)[1]));
                consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            }
            case "subscribe" -> consumer.subscribe(arguments);
            case "poll" -> {
                polled.clear();
                consumer.poll(Duration.ofMillis(Long.parseLong(arguments.get(0)))).forEach(polled::add);
                for (var record : polled) {
                    result.add(record.topic() + "," + record.partition() + "," + record.offset() + "," + Base64.getEncoder().encodeToString(record.value()));
                }
            }
            case "acknowledge" -> consumer.acknowledge(polled.get(Integer.parseInt(arguments.get(0))), AcknowledgeType.valueOf(arguments.get(1)));
            case "commit" -> consumer.commitSync().forEach((partition, error) -> error.ifPresent(why -> result.add(why.getClass().getSimpleName())));
            case "close" -> consumer.close();
            default -> throw new IllegalArgumentException("unknown method " + method);
        }
        return result;
    }
}
