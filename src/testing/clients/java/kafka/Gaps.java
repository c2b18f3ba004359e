// Prints what the Kafka on the class path has and a running Coreline lacks, one line each. See test_kafka_gaps.py.
//
//   Gaps HOST:PORT CORELINE_BINARY
//
// Kafka's side is read from its classes, so no Kafka broker runs. These classes are not all public API, and a release may move them.
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.lang.reflect.Field;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.SupportedVersionRange;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigDef.ConfigKey;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.server.common.Feature;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.server.config.AbstractKafkaConfig;
import org.apache.kafka.storage.internals.log.LogConfig;

public final class Gaps {
  public static void main(String[] args) throws Exception {
    apis(args[0]);
    try (Admin admin = Admin.create(Map.of("bootstrap.servers", args[0]))) {
      features(admin);
      admin.createTopics(List.of(new NewTopic("gaps", 1, (short) 1))).all().get();
      settings(admin, ConfigResource.Type.TOPIC, LogConfig.configKeys());
      settings(admin, ConfigResource.Type.GROUP, groupKeys());
    }
    brokerSettings(args[1]);
  }

  private static void apis(String address) throws IOException {
    Map<Short, Short> served = newestVersions(address);
    for (ApiKeys api : ApiKeys.brokerApis()) {
      if (!api.hasValidVersion() || api.latestVersion(false) < 0) continue;
      Short ours = served.get(api.id);
      if (ours == null) {
        System.out.printf("API %s (%d): missing%n", api.name, api.id);
      } else if (ours < api.latestVersion(false)) {
        System.out.printf("API %s (%d): up to version %d, Kafka %d%n", api.name, api.id, ours, api.latestVersion(false));
      }
    }
  }

  /** Sends ApiVersions 0, because Admin does not expose the response. */
  private static Map<Short, Short> newestVersions(String address) throws IOException {
    int colon = address.lastIndexOf(':');
    try (Socket socket = new Socket(address.substring(0, colon), Integer.parseInt(address.substring(colon + 1)))) {
      // Size, API key, version, correlation id, and a null client id.
      ByteBuffer request = ByteBuffer.allocate(14).putInt(10).putShort(ApiKeys.API_VERSIONS.id).putShort((short) 0).putInt(1).putShort((short) -1);
      new DataOutputStream(socket.getOutputStream()).write(request.array());
      DataInputStream response = new DataInputStream(socket.getInputStream());
      response.skipNBytes(4 + 4 + 2); // size, correlation id, error code
      Map<Short, Short> newest = new HashMap<>();
      for (int left = response.readInt(); left > 0; left--) {
        short key = response.readShort();
        response.readShort();
        newest.put(key, response.readShort());
      }
      return newest;
    }
  }

  private static void features(Admin admin) throws Exception {
    Map<String, Short> levels = new TreeMap<>(Map.of(MetadataVersion.FEATURE_NAME, MetadataVersion.LATEST_PRODUCTION.featureLevel()));
    for (Feature feature : Feature.PRODUCTION_FEATURES) levels.put(feature.featureName(), feature.latestProduction());
    // Only nodes of a cluster list it.
    levels.remove("kraft.version");
    Map<String, SupportedVersionRange> supported = admin.describeFeatures().featureMetadata().get().supportedFeatures();
    levels.forEach((name, level) -> {
      int ours = supported.containsKey(name) ? supported.get(name).maxVersion() : 0;
      if (ours < level) System.out.printf("feature %s: up to level %d, Kafka %d%n", name, ours, level);
    });
  }

  private static void settings(Admin admin, ConfigResource.Type type, Map<String, ConfigKey> keys) throws Exception {
    ConfigResource resource = new ConfigResource(type, "gaps");
    Config described = admin.describeConfigs(List.of(resource)).all().get().get(resource);
    String kind = type.name().toLowerCase();
    for (ConfigKey key : new TreeMap<>(keys).values()) {
      if (key.internalConfig) continue;
      ConfigEntry ours = described.get(key.name);
      if (ours == null) {
        System.out.printf("%s setting %s: missing%n", kind, key.name);
      } else if (!Objects.equals(ours.value(), defaultOf(key))) {
        System.out.printf("%s setting %s: default %s, Kafka %s%n", kind, key.name, ours.value(), defaultOf(key));
      }
    }
  }

  /** The field's name and visibility differ between releases. */
  private static Map<String, ConfigKey> groupKeys() throws IllegalAccessException {
    Field field = Arrays.stream(GroupConfig.class.getDeclaredFields()).filter(f -> f.getType() == ConfigDef.class).findFirst().orElseThrow();
    field.setAccessible(true);
    return ((ConfigDef) field.get(null)).configKeys();
  }

  /** Checks each key on its own, at Kafka's default: one error must not hide the next. Then checks all defaults together. */
  private static void brokerSettings(String binary) throws Exception {
    List<String> all = new ArrayList<>(List.of(binary, "config", "check"));
    for (ConfigKey key : new TreeMap<>(AbstractKafkaConfig.CONFIG_DEF.configKeys()).values()) {
      String value = defaultOf(key);
      String setting = key.name + "=" + Objects.requireNonNullElse(value, "");
      Process check = new ProcessBuilder(binary, "config", "check", "--override", setting).redirectErrorStream(true).start();
      String said = new String(check.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
      if (said.contains("unknown configuration key")) {
        System.out.printf("broker setting %s: missing%n", key.name);
      } else if (check.waitFor() != 0 && value != null) {
        System.out.printf("broker setting %s: refused at Kafka's default: %s%n", key.name, Arrays.stream(said.split("\n")).findFirst().orElse(""));
      } else if (value != null) {
        all.addAll(List.of("--override", setting));
      }
    }
    Process check = new ProcessBuilder(all).redirectErrorStream(true).start();
    String said = new String(check.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    if (check.waitFor() != 0) System.out.printf("broker settings: refused with all of Kafka's defaults: %s%n", said.lines().filter(line -> line.startsWith("error")).toList());
  }

  private static String defaultOf(ConfigKey key) {
    return key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
  }
}
