import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.tests.SmokeTestDriver;

/**
 * Reads the results of the exactly-once drill.
 *
 * <pre>
 * DrillVerifier BOOTSTRAP_SERVERS read TOPIC                      prints the committed values, one per line
 * DrillVerifier BOOTSTRAP_SERVERS smoke-test KEYS VALUES_PER_KEY  runs the verification of StreamsSmokeTest
 * </pre>
 */
public final class DrillVerifier {
    public static void main(String[] args) {
        if (args[1].equals("read")) read(args[0], args[2]);
        else verifySmokeTest(args[0], Integer.parseInt(args[2]), Integer.parseInt(args[3]));
    }

    private static void read(String servers, String topic) {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "isolation.level", "read_committed",
            "auto.offset.reset", "earliest", "fetch.max.wait.ms", 100);
        StringBuilder values = new StringBuilder();
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            List<TopicPartition> partitions = consumer.partitionsFor(topic).stream()
                .map(info -> new TopicPartition(topic, info.partition())).toList();
            consumer.assign(partitions);
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> values.append(record.value()).append('\n'));
            }
        }
        System.out.print(values);
    }

    private static void verifySmokeTest(String servers, int keys, int valuesPerKey) {
        Map<String, Set<Integer>> inputs = new HashMap<>();
        for (int min = 0; min < keys; min++) {
            int max = min + valuesPerKey - 1;
            inputs.put(min + "-" + max, IntStream.rangeClosed(min, max).boxed().collect(Collectors.toSet()));
        }
        SmokeTestDriver.verify(servers, inputs, valuesPerKey, true);
    }
}
