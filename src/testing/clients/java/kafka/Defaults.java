// Gives Java programs the settings with which Kafka's clients reach a secure broker, so that the programs need not know them:
//   java -javaagent:defaults.jar=client.properties …
// The settings take the place of Kafka's default values. What a program sets itself takes precedence.

import java.io.FileReader;
import java.io.Reader;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.config.ConfigDef;

public class Defaults {
    /** The classes that define settings of clients. The last one is a tool with a client of its own. */
    static final List<String> CLIENTS = List.of(
        "org.apache.kafka.clients.admin.AdminClientConfig",
        "org.apache.kafka.clients.consumer.ConsumerConfig",
        "org.apache.kafka.clients.producer.ProducerConfig",
        "org.apache.kafka.tools.BrokerApiVersionsCommand$AdminClient");

    public static void premain(String file) throws Exception {
        Properties settings = new Properties();
        try (Reader reader = new FileReader(file)) {
            settings.load(reader);
        }
        for (String client : CLIENTS) {
            for (Field field : Class.forName(client).getDeclaredFields()) {
                if (field.getType() != ConfigDef.class || !Modifier.isStatic(field.getModifiers())) continue;
                field.setAccessible(true);
                ConfigDef definition = (ConfigDef) field.get(null);
                Map<String, ConfigDef.ConfigKey> keys = definition.configKeys();
                for (String key : settings.stringPropertyNames()) {
                    ConfigDef.ConfigKey known = keys.remove(key);
                    if (known != null) definition.define(key, known.type, settings.getProperty(key), known.importance, known.documentation);
                }
            }
        }
    }
}
