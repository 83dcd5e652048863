import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Copies a topic with Flink's exactly-once Kafka sink, on a MiniCluster. Restores the latest checkpoint, if there is one.
 * Usage: FlinkCopy BOOTSTRAP_SERVERS INPUT_TOPIC OUTPUT_TOPIC CHECKPOINT_DIRECTORY
 */
public final class FlinkCopy {
    public static void main(String[] args) throws Exception {
        Path checkpoints = Files.createDirectories(Path.of(args[3]));
        Configuration config = Configuration.fromMap(Map.of(
            "execution.checkpointing.interval", "500 ms",
            "execution.checkpointing.dir", checkpoints.toUri().toString(),
            "execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION",
            "restart-strategy.type", "none",
            "rest.bind-address", "127.0.0.1"));
        latestCheckpoint(checkpoints).ifPresent(checkpoint -> {
            System.out.println("Restoring " + checkpoint.getFileName());
            config.setString("execution.state-recovery.path", checkpoint.toUri().toString());
        });
        KafkaSource<String> source = KafkaSource.<String>builder()
            .setBootstrapServers(args[0])
            .setTopics(args[1])
            .setGroupId("flink")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        KafkaSink<String> sink = KafkaSink.<String>builder()
            .setBootstrapServers(args[0])
            .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                .setTopic(args[2]).setValueSerializationSchema(new SimpleStringSchema()).build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("flink")
            // Flink's default of one hour exceeds the brokers' transaction.max.timeout.ms, as it does Kafka's.
            .setProperty("transaction.timeout.ms", "900000")
            .build();
        StreamExecutionEnvironment environment = StreamExecutionEnvironment.createLocalEnvironment(2, config);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "input").uid("input").sinkTo(sink).uid("output");
        environment.execute("copy");
    }

    /** A complete checkpoint has the file JOB_ID/chk-N/_metadata. A restored job continues the numbering. */
    private static Optional<Path> latestCheckpoint(Path checkpoints) throws Exception {
        try (Stream<Path> files = Files.walk(checkpoints)) {
            return files.filter(file -> file.endsWith("_metadata")).map(Path::getParent)
                .max(Comparator.comparingLong(folder -> Long.parseLong(folder.getFileName().toString().substring(4))));
        }
    }
}
