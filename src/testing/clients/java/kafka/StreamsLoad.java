// Runs the application of Streams.java and its input in one JVM, for as long as the test lasts. See streams_load.py.
//   StreamsLoad PLAINTEXT_SERVERS SASL_SERVERS CLIENT_PROPERTIES STATE_DIR
// The first line on standard input ends the load. After each line, the whole output is compared with the model.
// It prints "results N" as results arrive, "wrong TEXT" for each difference, and "checked" after each comparison.

import java.io.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.streams.KafkaStreams;

public class StreamsLoad {
    static final int WAIT_S = 360;

    static KafkaStreams application(String servers, String credentials, String stateDir) throws IOException {
        List<Object> settings = new ArrayList<>(List.of("bootstrap.servers", servers, "num.stream.threads", 1, "commit.interval.ms", 1_000));
        Properties secure = new Properties();
        try (Reader file = new FileReader(credentials)) { secure.load(file); }
        secure.forEach((key, value) -> settings.addAll(List.of(key, value)));
        return Streams.application(stateDir, 5, settings.toArray());
    }

    static void compare(Streams.Output output, Streams.Model model) {
        output.waitFor(model.outputs(), WAIT_S);
        output.toTheEnds();
        output.against(model).forEach(difference -> Streams.say("wrong", difference));
        Streams.say("results", output.seen);
        Streams.say("checked");
        output.c.close();
    }

    static void run(String[] args) throws Exception {
        Streams.bootstrap = args[0];
        BufferedReader orders = new BufferedReader(new InputStreamReader(System.in));
        Streams.Model model = new Streams.Model();
        try (Admin admin = Admin.create(Streams.with())) { Streams.topics(admin); }
        KafkaStreams streams = application(args[1], args[2], args[3]);
        streams.start();
        Streams.Output output = new Streams.Output();
        try (KafkaProducer<String, String> feeder = Streams.feeder()) {
            while (!orders.ready()) {
                Streams.feed(feeder, model, 2);
                output.poll();
                Streams.say("results", output.seen);
                // Without a reader, the test has ended.
                if (System.out.checkError()) return;
                Thread.sleep(1_000); // limits the load
            }
        }
        orders.readLine();
        output.waitFor(model.outputs(), WAIT_S);
        if (!streams.close(Duration.ofSeconds(WAIT_S))) Streams.say("wrong", "the application does not close");
        compare(output, model);
        while (orders.readLine() != null) compare(new Streams.Output(), model);
    }

    public static void main(String[] args) {
        int code = 1;
        try {
            run(args);
            code = 0;
        } catch (Exception e) {
            e.printStackTrace();
        }
        // The threads of clients would keep the process.
        System.exit(code);
    }
}
