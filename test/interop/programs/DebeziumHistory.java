import io.debezium.config.Configuration;
import io.debezium.relational.history.SchemaHistory;
import io.debezium.relational.history.SchemaHistoryListener;
import io.debezium.storage.kafka.history.KafkaSchemaHistory;
import java.util.Map;

/**
 * Debezium's schema history, as a connector uses it: DebeziumHistory SERVERS TOPIC [DDL...].
 * With DDL statements, it stores them. Without, it recovers the history and prints each statement.
 */
public class DebeziumHistory extends KafkaSchemaHistory {
    public static void main(String[] args) throws Exception {
        Configuration config = Configuration.create()
            .with(BOOTSTRAP_SERVERS, args[0])
            .with(TOPIC, args[1])
            .with(SchemaHistory.NAME, "interop")
            .build();
        DebeziumHistory history = new DebeziumHistory();
        history.configure(config, null, SchemaHistoryListener.NOOP, true);
        history.start();
        try {
            for (int at = 2; at < args.length; at++) {
                history.record(Map.of("server", "db"), Map.of("position", at), "shop", args[at]);
            }
            if (args.length == 2) {
                history.recoverRecords(record -> System.out.println(record.document().getString("ddl")));
            }
        } finally {
            history.stop();
        }
    }
}
