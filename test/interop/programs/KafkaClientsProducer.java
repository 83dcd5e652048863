import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** A Java producer for test/faults/cluster/producer_program.ts. */
public final class KafkaClientsProducer {
    private static volatile boolean isStopping = false;

    public static void main(String[] args) throws Exception {
        String topic = args[1];
        int partitions = Integer.parseInt(args[2]);
        Thread waiting = new Thread(KafkaClientsProducer::waitForEnd);
        waiting.setDaemon(true);
        waiting.start();
        StringSerializer text = new StringSerializer();
        String timeoutMs = System.getenv().getOrDefault("REQUEST_TIMEOUT_MS", "30000");
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "request.timeout.ms", timeoutMs);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(settings, text, text)) {
            for (int number = 0; !isStopping; number++) {
                int sent = number;
                var record = new ProducerRecord<String, String>(topic, number % partitions, null, args[3] + " " + number);
                producer.send(record, (metadata, error) -> System.out.println(
                        error == null ? metadata.partition() + " " + metadata.offset() + " " + sent : "error " + error));
                Thread.sleep(10);
            }
        }
    }

    private static void waitForEnd() {
        try {
            while (System.in.read() >= 0) { }
        } catch (java.io.IOException error) {
            System.out.println("error " + error);
        }
        isStopping = true;
    }
}
