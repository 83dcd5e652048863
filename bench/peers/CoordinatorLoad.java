import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Generates load with Kafka's Java client. It keeps running between commands, so that its JIT stays warm. Each line of
 * stdin is a command, and each line of stdout is the result, a JSON array of numbers.
 *
 * <pre>
 * create SERVER TOPIC PARTITIONS REPLICAS
 * flush SERVER TOPIC MESSAGES                        sets flush.messages
 * transact SERVER TOPIC PRODUCERS RECORDS MS         [transactions per second]
 * group SERVER TOPIC PARTITIONS MEMBERS              starts a KIP-848 group and waits until it is balanced
 * join SERVER TOPIC                                  [pause in ms, ms until balanced], when one more member joins
 * </pre>
 */
public final class CoordinatorLoad {
    private static final long WAIT_NS_MAX = Duration.ofMinutes(3).toNanos();
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static Group group;

    public static void main(String[] args) {
        try (BufferedReader commands = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line; (line = commands.readLine()) != null;) System.out.println(run(line.split(" ")));
        } catch (Exception thrown) {
            thrown.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    private static List<Double> run(String[] words) throws Exception {
        String server = words[1];
        String topic = words[2];
        long[] numbers = List.of(words).stream().skip(3).mapToLong(Long::parseLong).toArray();
        switch (words[0]) {
            case "create" -> create(server, new NewTopic(topic, (int) numbers[0], (short) numbers[1]));
            case "flush" -> setFlushMessages(server, topic, numbers[0]);
            case "transact" -> {
                return List.of(transact(server, topic, (int) numbers[0], numbers[1], numbers[2]));
            }
            case "group" -> group = new Group(server, topic, numbers[0], numbers[1]);
            case "join" -> {
                return group.measureJoin();
            }
            default -> throw new IllegalArgumentException("Unknown command: " + words[0]);
        }
        return List.of();
    }

    private static void create(String server, NewTopic topic) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", server))) {
            admin.createTopics(List.of(topic)).all().get();
        }
    }

    private static void setFlushMessages(String server, String topic, long messages) throws Exception {
        var change = new AlterConfigOp(new ConfigEntry("flush.messages", "" + messages), AlterConfigOp.OpType.SET);
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", server))) {
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.TOPIC, topic), List.of(change)))
                .all().get();
        }
    }

    /** Each producer commits transactions of 100 B records to partition 0, one after another. */
    private static double transact(String server, String topic, int producerCount, long records, long ms)
            throws Exception {
        List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        List<Callable<Long>> firstTransactions = new ArrayList<>();
        for (int at = 0; at < producerCount; at++) {
            Map<String, Object> config = Map.of("bootstrap.servers", server, "transactional.id", "bench-" + at);
            var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
            producers.add(producer);
            firstTransactions.add(() -> {
                producer.initTransactions();
                return commitUntil(producer, topic, records, System.nanoTime());
            });
        }
        sumOf(firstTransactions);
        long startNs = System.nanoTime();
        long endNs = startNs + ms * 1_000_000;
        long commits = sumOf(producers.stream()
            .<Callable<Long>>map(producer -> () -> commitUntil(producer, topic, records, endNs)).toList());
        double seconds = (System.nanoTime() - startNs) / 1e9;
        producers.forEach(KafkaProducer::close);
        return commits / seconds;
    }

    private static long commitUntil(KafkaProducer<byte[], byte[]> producer, String topic, long records, long endNs) {
        var record = new ProducerRecord<byte[], byte[]>(topic, 0, null, new byte[100]);
        long commits = 0;
        do {
            producer.beginTransaction();
            for (long sent = 0; sent < records; sent++) producer.send(record);
            producer.commitTransaction();
            commits++;
        } while (System.nanoTime() < endNs);
        return commits;
    }

    private static long sumOf(List<Callable<Long>> tasks) throws InterruptedException, ExecutionException {
        long sum = 0;
        for (Future<Long> result : THREADS.invokeAll(tasks)) sum += result.get();
        return sum;
    }

    /** A consumer group that tracks, from its members' rebalance callbacks, how long partitions have no owner. */
    private static final class Group {
        private final String server;
        private final String topic;
        private final long partitions;
        private final List<Member> members = new ArrayList<>();
        private final Map<TopicPartition, Long> revokedNs = new HashMap<>();
        private long pauseNsMax;

        Group(String server, String topic, long partitions, long size) throws Exception {
            this.server = server;
            this.topic = topic;
            this.partitions = partitions;
            while (members.size() < size) members.add(new Member());
            awaitBalance();
        }

        List<Double> measureJoin() throws Exception {
            // The result depends on when the members send their next heartbeats, which they do every 5 s.
            Thread.sleep((long) (Math.random() * 5_000));
            synchronized (this) {
                pauseNsMax = 0;
            }
            Member joining = new Member();
            long startNs = System.nanoTime();
            members.add(joining);
            awaitBalance();
            List<Double> result = List.of(pauseNsMax / 1e6, (System.nanoTime() - startNs) / 1e6);
            members.remove(joining);
            joining.isLeaving = true;
            joining.running.get();
            awaitBalance();
            return result;
        }

        private synchronized void awaitBalance() throws Exception {
            for (long endNs = System.nanoTime() + WAIT_NS_MAX;; wait(1_000)) {
                var owned = members.stream().mapToInt(member -> member.owned).summaryStatistics();
                if (owned.getSum() == partitions && owned.getMax() - owned.getMin() <= 1) return;
                for (Member member : members) if (member.running.isDone()) member.running.get();
                if (System.nanoTime() > endNs) throw new IllegalStateException("The group is unbalanced: " + owned);
            }
        }

        private final class Member implements ConsumerRebalanceListener {
            int owned;
            volatile boolean isLeaving;
            final Future<?> running;

            Member() {
                Map<String, Object> config = Map.of("bootstrap.servers", server, "group.id", topic,
                    "group.protocol", "consumer", "fetch.max.wait.ms", 5_000);
                var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
                running = THREADS.submit(() -> {
                    try (consumer) {
                        consumer.subscribe(List.of(topic), this);
                        while (!isLeaving) consumer.poll(Duration.ofMillis(100));
                    }
                });
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
                synchronized (Group.this) {
                    owned -= revoked.size();
                    for (TopicPartition partition : revoked) revokedNs.put(partition, System.nanoTime());
                }
            }

            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
                synchronized (Group.this) {
                    owned += assigned.size();
                    long nowNs = System.nanoTime();
                    for (TopicPartition partition : assigned) {
                        pauseNsMax = Math.max(pauseNsMax, nowNs - revokedNs.getOrDefault(partition, nowNs));
                    }
                    Group.this.notifyAll();
                }
            }
        }
    }
}
