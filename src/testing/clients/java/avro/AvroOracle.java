import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import org.apache.avro.Schema;

/** Reads a schema in hexadecimal from each line, and prints a line: `+` and what Apache Avro makes of it, or `-` and its error. */
public class AvroOracle {
    public static void main(String[] arguments) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String verdict;
            try {
                verdict = "+" + new Schema.Parser().parse(new String(HexFormat.of().parseHex(line), StandardCharsets.UTF_8));
            } catch (RuntimeException | StackOverflowError error) {
                verdict = "-" + error;
            }
            System.out.println(HexFormat.of().formatHex(verdict.getBytes(StandardCharsets.UTF_8)));
        }
    }
}
