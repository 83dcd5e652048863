import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.OffsetAndTimestamp;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.errors.RecordTooLargeException;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Runs the Java client checks against a broker. See test/clients/checks.mjs for the output format. */
public final class KafkaClientsChecks {
    private static final int WAIT_S_MAX = 40;
    private static String broker;
    private static Admin admin;

    interface Body {
        void run() throws Exception;
    }

    static void check(String capability, String what, Body body) {
        try {
            body.run();
            System.out.println("ok " + capability + ": " + what);
        } catch (Throwable thrown) {
            StringBuilder reason = new StringBuilder();
            for (Throwable at = thrown; at != null; at = at.getCause()) reason.append(" <- ").append(at);
            System.out.println("failed " + capability + ": " + what + ": " + reason.substring(4).replaceAll("\\s+", " "));
        }
    }

    static void equal(Object found, Object expected, String what) {
        if (!Objects.equals(found, expected)) {
            String text = what + ": expected " + expected + ", got " + found;
            throw new AssertionError(text.substring(0, Math.min(400, text.length())));
        }
    }

    static void until(Callable<Boolean> isDone, Callable<String> what) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(WAIT_S_MAX);
        while (!isDone.call()) {
            if (System.nanoTime() > end) throw new AssertionError("timed out after " + WAIT_S_MAX + " s: " + what.call());
            Thread.sleep(20);
        }
    }

    static <T> T result(Future<T> future) throws Exception {
        return future.get(WAIT_S_MAX, TimeUnit.SECONDS);
    }

    static String fresh(String name) {
        return "java-" + name + "-" + UUID.randomUUID().toString().substring(0, 8);
    }

    static String createTopic(String name, int partitions, Map<String, String> config) throws Exception {
        String topic = fresh(name);
        result(admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 1).configs(config))).all());
        until(() -> hasReadyLeaders(topic, partitions), () -> "every partition has a leader");
        return topic;
    }

    static String createTopic(String name, int partitions) throws Exception {
        return createTopic(name, partitions, Map.of());
    }

    /** Uses ListOffsets, which only leaders serve, because Kafka's metadata can list leaders that are not ready yet. */
    static boolean hasReadyLeaders(String topic, int partitions) throws Exception {
        Map<TopicPartition, OffsetSpec> requested = new HashMap<>();
        for (int index = 0; index < partitions; index++) requested.put(new TopicPartition(topic, index), OffsetSpec.latest());
        try {
            result(admin.listOffsets(requested).all());
            return true;
        } catch (ExecutionException notYet) {
            return false;
        }
    }

    static int leaders(String topic) throws Exception {
        try {
            TopicDescription found = result(admin.describeTopics(List.of(topic)).allTopicNames()).get(topic);
            return (int) found.partitions().stream().filter(partition -> partition.leader() != null).count();
        } catch (ExecutionException unknownYet) {
            return 0;
        }
    }

    static byte[] bytes(String text) {
        return text == null ? null : text.getBytes(StandardCharsets.UTF_8);
    }

    static String text(byte[] bytes) {
        return bytes == null ? null : new String(bytes, StandardCharsets.UTF_8);
    }

    static List<String> numbered(int count, int from) {
        return IntStream.range(from, from + count).mapToObj(index -> "record " + index).collect(Collectors.toList());
    }

    static Map<String, Object> base(Map<String, Object> more) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", broker));
        config.putAll(more);
        return config;
    }

    static KafkaProducer<byte[], byte[]> producer(Map<String, Object> options) {
        return new KafkaProducer<>(base(options), new ByteArraySerializer(), new ByteArraySerializer());
    }

    static List<RecordMetadata> produce(List<ProducerRecord<byte[], byte[]>> records, Map<String, Object> options)
            throws Exception {
        try (KafkaProducer<byte[], byte[]> producer = producer(options)) {
            List<Future<RecordMetadata>> futures = new ArrayList<>();
            for (ProducerRecord<byte[], byte[]> record : records) futures.add(producer.send(record));
            List<RecordMetadata> found = new ArrayList<>();
            for (Future<RecordMetadata> future : futures) found.add(result(future));
            return found;
        }
    }

    static List<RecordMetadata> produce(String topic, List<String> values, Map<String, Object> options) throws Exception {
        List<ProducerRecord<byte[], byte[]>> records = new ArrayList<>();
        for (String value : values) records.add(new ProducerRecord<>(topic, bytes(value), bytes(value)));
        return produce(records, options);
    }

    static KafkaConsumer<byte[], byte[]> consumer(String group, Map<String, Object> options) {
        Map<String, Object> config = base(Map.of("group.id", group, "auto.offset.reset", "earliest",
            "fetch.max.wait.ms", 100, "auto.commit.interval.ms", 200));
        config.putAll(options);
        return new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    static List<ConsumerRecord<byte[], byte[]>> take(KafkaConsumer<byte[], byte[]> consumer, int count) {
        List<ConsumerRecord<byte[], byte[]>> records = new ArrayList<>();
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(WAIT_S_MAX);
        while (records.size() < count && System.nanoTime() < end) {
            consumer.poll(Duration.ofMillis(200)).forEach(records::add);
        }
        equal(records.size(), count, "the number of records");
        return records;
    }

    static List<ConsumerRecord<byte[], byte[]>> readAll(String topic, int partitions, int count) {
        try (KafkaConsumer<byte[], byte[]> consumer = consumer(fresh("read"), Map.of("enable.auto.commit", false))) {
            List<TopicPartition> assigned = IntStream.range(0, partitions)
                .mapToObj(partition -> new TopicPartition(topic, partition)).collect(Collectors.toList());
            consumer.assign(assigned);
            consumer.seekToBeginning(assigned);
            return take(consumer, count);
        }
    }

    static List<String> values(List<ConsumerRecord<byte[], byte[]>> records) {
        return records.stream().map(record -> text(record.value())).collect(Collectors.toList());
    }

    static void produceChecks() {
        check("produce", "edge-case keys and values with acks=all", () -> {
            String topic = createTopic("shapes", 1);
            String[][] shapes = {{"plain", "value"}, {null, "without a key"}, {"tombstone", null}, {"", ""},
                {"ключ 鍵", "значение 💡"}, {"large", "Sentinel ".repeat(20000)}};
            List<ProducerRecord<byte[], byte[]>> records = new ArrayList<>();
            for (String[] shape : shapes) records.add(new ProducerRecord<>(topic, bytes(shape[0]), bytes(shape[1])));
            List<Long> offsets = produce(records, Map.of()).stream().map(RecordMetadata::offset).collect(Collectors.toList());
            equal(offsets, List.of(0L, 1L, 2L, 3L, 4L, 5L), "offsets");
            List<List<String>> found = new ArrayList<>();
            for (ConsumerRecord<byte[], byte[]> record : readAll(topic, 1, shapes.length)) {
                found.add(Arrays.asList(text(record.key()), text(record.value())));
            }
            equal(found, Arrays.stream(shapes).map(Arrays::asList).collect(Collectors.toList()), "consumed records");
        });
        for (String acks : List.of("1", "0")) {
            check("produce", "acks " + acks, () -> {
                String topic = createTopic("acks-" + acks, 1);
                produce(topic, numbered(1000, 0), Map.of("acks", acks, "enable.idempotence", false));
                equal(values(readAll(topic, 1, 1000)), numbered(1000, 0), "consumed records");
            });
        }
        check("produce", "topic auto-creation", () -> {
            String topic = fresh("created-by-producing");
            produce(topic, numbered(1, 0), Map.of());
            equal(values(readAll(topic, leaders(topic), 1)), numbered(1, 0), "consumed records");
        });
        check("produce", "an oversized record is rejected", () -> {
            String topic = createTopic("too-large", 1, Map.of("max.message.bytes", "20000"));
            try {
                produce(topic, List.of("a".repeat(30000)), Map.of());
                throw new AssertionError("the oversized record was accepted");
            } catch (ExecutionException rejection) {
                equal(rejection.getCause().getClass(), RecordTooLargeException.class, "the exception");
            }
        });
        check("headers", "multiple, duplicate, null, empty and binary headers", () -> {
            String topic = createTopic("headers", 1);
            List<Header> headers = List.of(new RecordHeader("one", bytes("1")), new RecordHeader("one", bytes("2")),
                new RecordHeader("null", (byte[]) null), new RecordHeader("", bytes("")),
                new RecordHeader("имя", new byte[] {0, -1}));
            produce(List.of(new ProducerRecord<>(topic, null, null, null, bytes("v"), headers)), Map.of());
            equal(List.of(readAll(topic, 1, 1).get(0).headers().toArray()), headers, "headers");
        });
    }

    static void codecAndTimeChecks() {
        for (String codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
            check("codecs", codec, () -> {
                String topic = createTopic("codec-" + codec, 1);
                List<String> expected = numbered(5000, 0).stream().map(value -> value.repeat(20)).collect(Collectors.toList());
                produce(topic, expected, Map.of("compression.type", codec, "linger.ms", 5));
                equal(values(readAll(topic, 1, 5000)), expected, "consumed records");
            });
        }
        check("idempotent", "50,000 records are stored exactly once and in order, with five requests in flight", () -> {
            String topic = createTopic("idempotent", 1);
            produce(topic, numbered(50000, 0), Map.of("enable.idempotence", true, "batch.size", 4000));
            equal(values(readAll(topic, 1, 50000)), numbered(50000, 0), "consumed records");
        });
        check("offsets by time", "by timestamp, earliest, latest and max timestamp; none after the last record", () -> {
            String topic = createTopic("times", 1);
            TopicPartition partition = new TopicPartition(topic, 0);
            long start = System.currentTimeMillis() - 100_000;
            List<ProducerRecord<byte[], byte[]>> records = new ArrayList<>();
            for (int index = 0; index < 10; index++) {
                records.add(new ProducerRecord<>(topic, 0, start + index * 1000L, null, bytes("" + index)));
            }
            produce(records, Map.of());
            List<Long> found = new ArrayList<>();
            try (KafkaConsumer<byte[], byte[]> consumer = consumer(fresh("times"), Map.of())) {
                for (long at : new long[] {start - 1, start, start + 3500, start + 9000, start + 9001}) {
                    OffsetAndTimestamp match = consumer.offsetsForTimes(Map.of(partition, at)).get(partition);
                    found.add(match == null ? -1 : match.offset());
                }
            }
            equal(found, List.of(0L, 0L, 4L, 9L, -1L), "offsets for times");
            List<Long> listed = new ArrayList<>();
            for (OffsetSpec spec : List.of(OffsetSpec.earliest(), OffsetSpec.latest(), OffsetSpec.maxTimestamp())) {
                listed.add(result(admin.listOffsets(Map.of(partition, spec)).partitionResult(partition)).offset());
            }
            equal(listed, List.of(0L, 10L, 9L), "listed offsets");
        });
    }

    static final Map<String, Map<String, Object>> GROUP_OPTIONS = Map.of(
        "classic protocol, eager", Map.of("heartbeat.interval.ms", 300, "session.timeout.ms", 10000,
            "partition.assignment.strategy", "org.apache.kafka.clients.consumer.RangeAssignor"),
        "classic protocol, cooperative", Map.of("heartbeat.interval.ms", 300, "session.timeout.ms", 10000,
            "partition.assignment.strategy", "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"),
        "consumer protocol", Map.of("group.protocol", "consumer"));

    static long committed(String group) throws Exception {
        return result(admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata()).values().stream()
            .mapToLong(OffsetAndMetadata::offset).sum();
    }

    static void groupChecks() {
        for (String name : new TreeSet<>(GROUP_OPTIONS.keySet())) {
            boolean isClassic = name.startsWith("classic");
            Map<String, Object> options = GROUP_OPTIONS.get(name);
            check(isClassic ? "group" : "KIP-848", name + ": a new member resumes from the committed offsets", () -> {
                String topic = createTopic("group", 3);
                String group = fresh("group");
                for (int from : new int[] {0, 40}) {
                    produce(topic, numbered(40, from), Map.of());
                    try (KafkaConsumer<byte[], byte[]> member = consumer(group, options)) {
                        member.subscribe(List.of(topic));
                        equal(new TreeSet<>(values(take(member, 40))), new TreeSet<>(numbered(40, from)), "consumed records");
                        member.commitSync();
                    }
                    equal(committed(group), from + 40L, "the sum of committed offsets");
                }
            });
            check(isClassic ? "rebalance" : "KIP-848",
                name + ": no record is missed while members join and leave during produce",
                () -> rebalance(List.of(options, options, options)));
        }
        check("group", "static member; list, describe, alter and delete offsets, delete the group", () -> {
            String topic = createTopic("group-admin", 1);
            String group = fresh("group-admin");
            produce(topic, numbered(5, 0), Map.of());
            try (KafkaConsumer<byte[], byte[]> member = consumer(group, Map.of("group.instance.id", "static-1"))) {
                member.subscribe(List.of(topic));
                take(member, 5);
                member.commitSync(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(5, "метаданные")));
                var described = result(admin.describeConsumerGroups(List.of(group)).all()).get(group);
                equal(described.groupState(), GroupState.STABLE, "the state");
                equal(described.members().iterator().next().groupInstanceId(), Optional.of("static-1"), "the instance");
                boolean isListed = result(admin.listGroups().all()).stream().anyMatch(one -> one.groupId().equals(group));
                equal(isListed, true, "listed");
                var found = result(admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata());
                equal(found.get(new TopicPartition(topic, 0)).metadata(), "метаданные", "the metadata of the commit");
            }
            result(admin.removeMembersFromConsumerGroup(group,
                new org.apache.kafka.clients.admin.RemoveMembersFromConsumerGroupOptions()).all());
            result(admin.alterConsumerGroupOffsets(group,
                Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(2))).all());
            try (KafkaConsumer<byte[], byte[]> member = consumer(group, Map.of("enable.auto.commit", false))) {
                member.subscribe(List.of(topic));
                equal(values(take(member, 3)), numbered(3, 2), "records after the offset reset");
            }
            result(admin.deleteConsumerGroupOffsets(group, Set.of(new TopicPartition(topic, 0))).all());
            equal(committed(group), 0L, "offsets after their deletion");
            result(admin.deleteConsumerGroups(List.of(group)).all());
        });
    }

    /** Three members join in turn, with the given options. The first leaves before the third joins. */
    static void rebalance(List<Map<String, Object>> memberOptions) throws Exception {
        String topic = createTopic("rebalance", 6);
        String group = fresh("rebalance");
        int count = 1500;
        Set<String> seen = ConcurrentHashMap.newKeySet();
        List<AtomicBoolean> stops = new ArrayList<>();
        List<Thread> threads = new ArrayList<>();
        AtomicReference<Throwable> failure = new AtomicReference<>();
        Runnable join = () -> {
            AtomicBoolean stop = new AtomicBoolean();
            Map<String, Object> options = memberOptions.get(stops.size());
            stops.add(stop);
            Thread thread = new Thread(() -> {
                try (KafkaConsumer<byte[], byte[]> member = consumer(group, options)) {
                    member.subscribe(List.of(topic));
                    while (!stop.get()) member.poll(Duration.ofMillis(100)).forEach(record -> seen.add(text(record.value())));
                } catch (Throwable thrown) {
                    failure.set(thrown);
                }
            });
            threads.add(thread);
            thread.start();
        };
        join.run();
        try (KafkaProducer<byte[], byte[]> producer = producer(Map.of())) {
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            for (String value : numbered(count, 0)) {
                sent.add(producer.send(new ProducerRecord<>(topic, bytes(value), bytes(value))));
                Thread.sleep(2);
                if (sent.size() == 400 || sent.size() == 1000) join.run();
                if (sent.size() == 700) stops.get(0).set(true);
            }
            for (Future<RecordMetadata> future : sent) result(future);
        }
        try {
            until(() -> seen.size() == count, () -> seen.size() + " of " + count + " records, " + failure.get());
        } finally {
            stops.forEach(stop -> stop.set(true));
            for (Thread thread : threads) thread.join();
        }
        equal(failure.get(), null, "a member's failure");
        equal(committed(group), (long) count, "the sum of committed offsets");
    }

    static KafkaProducer<byte[], byte[]> transactionalProducer(String id) {
        KafkaProducer<byte[], byte[]> producer = producer(Map.of("transactional.id", id));
        producer.initTransactions();
        return producer;
    }

    /** Begins a transaction and sends the value to each topic. */
    static void begin(KafkaProducer<byte[], byte[]> producer, List<String> topics, String value) throws Exception {
        producer.beginTransaction();
        for (String topic : topics) result(producer.send(new ProducerRecord<>(topic, bytes(value))));
    }

    static KafkaConsumer<byte[], byte[]> reader(String topic, String isolation) {
        var consumer = consumer(fresh("read"), Map.of("enable.auto.commit", false, "isolation.level", isolation));
        consumer.assign(List.of(new TopicPartition(topic, 0)));
        return consumer;
    }

    static void expectValues(String topic, String isolation, String... expected) {
        try (var consumer = reader(topic, isolation)) {
            equal(values(take(consumer, expected.length)), List.of(expected), "consumed records");
        }
    }

    static void transactionChecks() {
        check("transactional", "commits and aborts are atomic across two topics", () -> {
            List<String> topics = List.of(createTopic("debits", 1), createTopic("credits", 1));
            try (var producer = transactionalProducer(fresh("transaction"))) {
                for (String value : List.of("first", "aborted", "last")) {
                    begin(producer, topics, value);
                    if (value.equals("aborted")) producer.abortTransaction();
                    else producer.commitTransaction();
                }
            }
            for (String topic : topics) expectValues(topic, "read_committed", "first", "last");
        });
        check("transactional", "offsets are committed with the transaction, and discarded if it aborts",
            () -> commitOffsetsInTransaction("classic"));
        check("transactional", "a new producer fences the previous one and aborts its transaction", () -> {
            String topic = createTopic("fencing", 1);
            String id = fresh("fencing");
            try (var zombie = transactionalProducer(id)) {
                begin(zombie, List.of(topic), "fenced");
                try (var producer = transactionalProducer(id)) {
                    begin(producer, List.of(topic), "next");
                    producer.commitTransaction();
                }
                zombie.commitTransaction();
                throw new AssertionError("the fenced producer committed");
            } catch (ProducerFencedException expected) {
                expectValues(topic, "read_committed", "next");
            }
        });
        check("read_committed", "stops at an open transaction and skips it once aborted, unlike read_uncommitted", () -> {
            String topic = createTopic("isolation", 1);
            try (var producer = transactionalProducer(fresh("transaction")); var reader = reader(topic, "read_committed")) {
                produce(topic, List.of("before"), Map.of());
                begin(producer, List.of(topic), "open");
                produce(topic, List.of("after"), Map.of());
                equal(values(take(reader, 1)), List.of("before"), "records before the open transaction");
                equal(List.copyOf(reader.endOffsets(reader.assignment()).values()), List.of(1L), "the last stable offset");
                expectValues(topic, "read_uncommitted", "before", "open", "after");
                producer.abortTransaction();
                equal(values(take(reader, 1)), List.of("after"), "records after the abort");
            }
        });
    }

    static void commitOffsetsInTransaction(String protocol) throws Exception {
        TopicPartition input = new TopicPartition(createTopic("input", 1), 0);
        String output = createTopic("output", 1);
        produce(input.topic(), numbered(2, 0), Map.of());
        try (var producer = transactionalProducer(fresh("transaction"));
             var member = consumer(fresh("offsets"), Map.of("group.protocol", protocol, "enable.auto.commit", false))) {
            member.subscribe(List.of(input.topic()));
            for (var record : take(member, 2)) {
                begin(producer, List.of(output), text(record.value()));
                var offsets = Map.of(input, new OffsetAndMetadata(record.offset() + 1));
                producer.sendOffsetsToTransaction(offsets, member.groupMetadata());
                if (record.offset() == 0) producer.commitTransaction();
                else producer.abortTransaction();
            }
            equal(member.committed(Set.of(input)).get(input).offset(), 1L, "the committed offset");
        }
    }

    static void consumerProtocolChecks() {
        check("KIP-848", "offsets are committed with the transaction, and discarded if it aborts",
            () -> commitOffsetsInTransaction("consumer"));
        check("KIP-848", "no record is missed while a classic group is upgraded, or classic members join", () -> {
            Map<String, Object> classic = GROUP_OPTIONS.get("classic protocol, cooperative");
            Map<String, Object> consumer = GROUP_OPTIONS.get("consumer protocol");
            rebalance(List.of(classic, consumer, consumer));
            rebalance(List.of(consumer, classic, classic));
        });
        check("KIP-848", "a static member with a regex subscription and the range assignor restarts without a rebalance", () -> {
            String topic = createTopic("regex", 2);
            createTopic("regex", 1);
            String group = fresh("static");
            Set<Object> epochs = new TreeSet<>();
            for (int from : new int[] {0, 5}) {
                produce(topic, numbered(5, from), Map.of());
                try (var member = consumer(group, Map.of("group.protocol", "consumer", "group.instance.id", "static-1",
                        "group.remote.assignor", "range"))) {
                    member.subscribe(new SubscriptionPattern(topic + ".*"));
                    equal(new TreeSet<>(values(take(member, 5))), new TreeSet<>(numbered(5, from)), "consumed records");
                    member.commitSync();
                    var described = result(admin.describeConsumerGroups(List.of(group)).all()).get(group);
                    equal(List.of(described.type(), described.partitionAssignor()), List.of(GroupType.CONSUMER, "range"), "the group");
                    equal(described.members().iterator().next().assignment().topicPartitions(),
                        Set.of(new TopicPartition(topic, 0), new TopicPartition(topic, 1)), "the assignment");
                    epochs.add(described.groupEpoch().orElseThrow());
                }
            }
            equal(epochs.size(), 1, "the number of group epochs in " + epochs);
        });
    }

    static String configOf(ConfigResource resource, String name) throws Exception {
        return result(admin.describeConfigs(List.of(resource)).all()).get(resource).get(name).value();
    }

    static void alter(ConfigResource resource, String value, AlterConfigOp.OpType type) throws Exception {
        AlterConfigOp operation = new AlterConfigOp(new ConfigEntry("retention.ms", value), type);
        result(admin.incrementalAlterConfigs(Map.of(resource, List.of(operation))).all());
    }

    static void adminChecks() {
        check("admin", "topics: create, reject a duplicate, list, add partitions, delete", () -> {
            String topic = createTopic("admin", 2, Map.of("retention.ms", "123456"));
            try {
                result(admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all());
                throw new AssertionError("the duplicate topic was not rejected");
            } catch (ExecutionException rejection) {
                equal(rejection.getCause().getClass(), TopicExistsException.class, "the exception");
            }
            equal(result(admin.listTopics().names()).contains(topic), true, "listed");
            result(admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(5))).all());
            until(() -> leaders(topic) == 5, () -> "five partitions");
            result(admin.deleteTopics(List.of(topic)).all());
            until(() -> !result(admin.listTopics().names()).contains(topic), () -> "the topic is deleted");
        });
        check("admin", "configs: describe, set, delete one", () -> {
            String topic = createTopic("config", 1, Map.of("retention.ms", "123456"));
            ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
            equal(configOf(resource, "retention.ms"), "123456", "retention.ms");
            alter(resource, "654321", AlterConfigOp.OpType.SET);
            until(() -> configOf(resource, "retention.ms").equals("654321"), () -> "the new value");
            alter(resource, "", AlterConfigOp.OpType.DELETE);
            until(() -> configOf(resource, "retention.ms").equals("604800000"), () -> "the default");
        });
        check("admin", "delete records, log directories, the cluster, producers", () -> {
            String topic = createTopic("trim", 1);
            TopicPartition partition = new TopicPartition(topic, 0);
            produce(topic, numbered(10, 0), Map.of());
            var deleted = admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(4)));
            equal(result(deleted.lowWatermarks().get(partition)).lowWatermark(), 4L, "log start offset");
            int id = result(admin.describeCluster().controller()).id();
            var directories = result(admin.describeLogDirs(List.of(id)).allDescriptions()).get(id).values();
            long size = directories.stream().flatMap(directory -> directory.replicaInfos().entrySet().stream())
                .filter(entry -> entry.getKey().equals(partition)).mapToLong(entry -> entry.getValue().size()).sum();
            equal(size > 0, true, "the partition has a size");
            var producers = result(admin.describeProducers(List.of(partition)).partitionResult(partition));
            equal(producers.activeProducers().size(), 1, "active producers");
        });
    }

    public static void main(String[] args) {
        broker = args[0];
        admin = Admin.create(base(Map.of()));
        produceChecks();
        codecAndTimeChecks();
        transactionChecks();
        groupChecks();
        consumerProtocolChecks();
        adminChecks();
        admin.close();
        System.exit(0);
    }
}
