import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Produces each line of stdin: Send HOST:PORT TOPIC USER PASSWORD. Fails on a client error. */
class Send {
  public static void main(String[] args) throws Exception {
    String mechanism = System.getenv().getOrDefault("SEND_MECHANISM", "PLAIN");
    String ca = System.getenv("SEND_CA");
    String identity = System.getenv("SEND_IDENTITY");
    String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
    String login = "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";";
    Map<String, Object> settings = new HashMap<>(Map.of(
        "bootstrap.servers", args[0],
        "security.protocol", (mechanism.isEmpty() ? "" : "SASL_") + (ca == null ? "PLAINTEXT" : "SSL"),
        "sasl.mechanism", mechanism,
        "sasl.jaas.config", login.formatted(module, args[2], args[3]),
        "batch.size", 50_000));
    if (ca != null) settings.putAll(Map.of("ssl.truststore.type", "PEM", "ssl.truststore.location", ca));
    if (identity != null) settings.putAll(Map.of("ssl.keystore.type", "PEM", "ssl.keystore.location", identity));
    List<Future<?>> sent = new ArrayList<>();
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        var lines = new BufferedReader(new InputStreamReader(System.in))) {
      for (String line = lines.readLine(); line != null; line = lines.readLine()) {
        sent.add(producer.send(new ProducerRecord<>(args[1], line)));
      }
      for (Future<?> one : sent) one.get();
    }
  }
}
