package interop;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Creates transactions and a KIP-848 group for Kafka's tools to inspect. It runs in the JVM of KafkaTools.java, where its
 * clients stay open between calls. Usage: ToolFixture HOST:PORT start|leave
 */
public final class ToolFixture {
    private static final String TOPIC = "orders";
    private static KafkaConsumer<String, String> member;

    public static void main(String[] args) throws Exception {
        if (args[1].equals("start")) start(args[0]);
        else member.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
    }

    private static void start(String server) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", server))) {
            admin.createTopics(List.of(new NewTopic(TOPIC, 2, (short) 1))).all().get();
        }
        producer(server, "unused");
        begin(server, "committed", 0).commitTransaction();
        begin(server, "aborted", 0).abortTransaction();
        begin(server, "terminated", 0);
        begin(server, "open", 1);
        member = new KafkaConsumer<>(Map.of("bootstrap.servers", server, "group.id", "billing", "client.id", "member",
            "group.protocol", "consumer", "group.instance.id", "static", "auto.offset.reset", "earliest",
            "enable.auto.commit", false), new StringDeserializer(), new StringDeserializer());
        member.subscribe(List.of(TOPIC));
        for (int records = 0; records < 4;) records += member.poll(Duration.ofMillis(100)).count();
        member.commitSync();
    }

    private static KafkaProducer<String, String> producer(String server, String id) {
        Map<String, Object> config = Map.of("bootstrap.servers", server, "transactional.id", id,
            "transaction.timeout.ms", 900_000);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    private static KafkaProducer<String, String> begin(String server, String id, int partition) throws Exception {
        var producer = producer(server, id);
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(TOPIC, partition, null, id)).get();
        return producer;
    }
}
