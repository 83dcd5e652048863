import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces and consumes with the settings of docs/tokens.md until it is killed. Prints each value that it consumes.
 * Arguments: the broker, the token endpoint, and the name of the OAuth client, topic and group.
 */
public class KafkaClientsOAuth {
  public static void main(String[] args) throws Exception {
    String endpoint = args[1], name = args[2], oauth = "org.apache.kafka.common.security.oauthbearer.";
    System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", endpoint);
    Properties settings = new Properties();
    settings.put("bootstrap.servers", args[0]);
    settings.put("client.id", name);
    settings.put("security.protocol", "SASL_PLAINTEXT");
    settings.put("sasl.mechanism", "OAUTHBEARER");
    settings.put("sasl.jaas.config", oauth + "OAuthBearerLoginModule required;");
    settings.put("sasl.login.callback.handler.class", oauth + "OAuthBearerLoginCallbackHandler");
    settings.put("sasl.oauthbearer.token.endpoint.url", endpoint);
    settings.put("sasl.oauthbearer.client.credentials.client.id", name);
    settings.put("sasl.oauthbearer.client.credentials.client.secret", "secret");
    settings.put("sasl.oauthbearer.scope", name);
    // The defaults assume that a token lasts for minutes.
    settings.put("sasl.login.refresh.window.factor", "0.5");
    settings.put("sasl.login.refresh.window.jitter", "0");
    settings.put("sasl.login.refresh.min.period.seconds", "0");
    settings.put("sasl.login.refresh.buffer.seconds", "0");
    settings.put("group.id", name);
    settings.put("auto.offset.reset", "earliest");
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(name));
    for (int number = 0; ; number++) {
      producer.send(new ProducerRecord<>(name, String.valueOf(number))).get();
      consumer.poll(Duration.ofMillis(100)).forEach(record -> System.out.println(record.value()));
      Thread.sleep(100);
    }
  }
}
