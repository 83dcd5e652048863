// Runs the segmentio/kafka-go checks against a broker.
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"sentinel/interop/checks"
)

var (
	broker  string
	address net.Addr
	client  *kafka.Client
)

func within(run func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), checks.WaitMax)
	defer cancel()
	return run(ctx)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func createTopic(name string, partitions int, configs ...kafka.ConfigEntry) string {
	topic := checks.Fresh("kafka-go-" + name)
	config := kafka.TopicConfig{Topic: topic, NumPartitions: partitions, ReplicationFactor: 1, ConfigEntries: configs}
	made := must(client.CreateTopics(context.Background(), &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{config}}))
	if err := made.Errors[topic]; err != nil {
		panic(err)
	}
	if err := checks.Until(func() bool { return partitionsOf(topic) == partitions }, func() string { return "every partition has a leader" }); err != nil {
		panic(err)
	}
	return topic
}

// partitionsOf counts the partitions that have a leader.
func partitionsOf(topic string) (count int) {
	metadata := must(client.Metadata(context.Background(), &kafka.MetadataRequest{Topics: []string{topic}}))
	for _, partition := range metadata.Topics[0].Partitions {
		if partition.Error == nil && partition.Leader.Host != "" {
			count++
		}
	}
	return count
}

func produce(topic string, messages []kafka.Message, change func(*kafka.Writer)) error {
	writer := &kafka.Writer{
		Addr: address, Topic: topic, RequiredAcks: kafka.RequireAll, BatchTimeout: 5 * time.Millisecond,
		BatchSize: 1000, Balancer: &kafka.Hash{},
	}
	if change != nil {
		change(writer)
	}
	err := within(func(ctx context.Context) error { return writer.WriteMessages(ctx, messages...) })
	return errors.Join(err, writer.Close())
}

func messagesOf(values []string) []kafka.Message {
	messages := make([]kafka.Message, len(values))
	for index, value := range values {
		messages[index] = kafka.Message{Key: []byte(value), Value: []byte(value)}
	}
	return messages
}

func readAll(topic string, count int) ([]kafka.Message, error) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{broker}, Topic: topic, MaxWait: 100 * time.Millisecond, MaxBytes: 10e6})
	defer reader.Close()
	var messages []kafka.Message
	err := within(func(ctx context.Context) error {
		for len(messages) < count {
			message, err := reader.ReadMessage(ctx)
			if err != nil {
				return fmt.Errorf("%d of %d records: %w", len(messages), count, err)
			}
			messages = append(messages, message)
		}
		return nil
	})
	return messages, err
}

func expectValues(topic string, expected []string) error {
	read, err := readAll(topic, len(expected))
	if err != nil {
		return err
	}
	found := make([]string, len(read))
	for index, message := range read {
		found[index] = string(message.Value)
	}
	return checks.Equal(found, expected, "consumed records")
}

func produceChecks() {
	checks.Check("produce", "edge-case keys and values with acks=all", func() error {
		topic := createTopic("shapes", 1)
		large := strings.Repeat("Sentinel ", 20_000)
		messages := []kafka.Message{
			{Key: []byte("plain"), Value: []byte("value")}, {Value: []byte("without a key")}, {Key: []byte("tombstone")},
			{Key: []byte{}, Value: []byte{}}, {Key: []byte("large"), Value: []byte(large)},
		}
		if err := produce(topic, messages, nil); err != nil {
			return err
		}
		read, err := readAll(topic, len(messages))
		if err != nil {
			return err
		}
		var found []any
		for _, message := range read {
			// kafka-go returns an empty value as nil, like a tombstone.
			found = append(found, string(message.Key), string(message.Value), message.Offset)
		}
		expected := []any{"plain", "value", 0, "", "without a key", 1, "tombstone", "", 2, "", "", 3, "large", large, 4}
		return checks.Equal(found, expected, "consumed records")
	})
	for name, acks := range map[string]kafka.RequiredAcks{"1": kafka.RequireOne, "0": kafka.RequireNone} {
		checks.Check("produce", "acks "+name, func() error {
			topic := createTopic("acks", 1)
			if err := produce(topic, messagesOf(checks.Numbered(1000, 0)), func(writer *kafka.Writer) { writer.RequiredAcks = acks }); err != nil {
				return err
			}
			return expectValues(topic, checks.Numbered(1000, 0))
		})
	}
	checks.Check("headers", "multiple, duplicate, empty and binary headers", func() error {
		topic := createTopic("headers", 1)
		headers := []kafka.Header{
			{Key: "one", Value: []byte("1")}, {Key: "one", Value: []byte("2")}, {Key: "empty", Value: []byte{}},
			{Key: "имя", Value: []byte{0, 255}},
		}
		if err := produce(topic, []kafka.Message{{Value: []byte("v"), Headers: headers}}, nil); err != nil {
			return err
		}
		read, err := readAll(topic, 1)
		if err != nil {
			return err
		}
		return checks.Equal(read[0].Headers, headers, "headers")
	})
}

func codecAndTimeChecks() {
	codecs := map[string]kafka.Compression{
		"none": 0, "gzip": kafka.Gzip, "snappy": kafka.Snappy, "lz4": kafka.Lz4, "zstd": kafka.Zstd,
	}
	for _, name := range checks.Codecs {
		checks.Check("codecs", name, func() error {
			topic := createTopic("codec-"+name, 1)
			expected := checks.Numbered(5000, 0)
			for index := range expected {
				expected[index] = strings.Repeat(expected[index], 20)
			}
			if err := produce(topic, messagesOf(expected), func(writer *kafka.Writer) { writer.Compression = codecs[name] }); err != nil {
				return err
			}
			return expectValues(topic, expected)
		})
	}
	checks.Skip("idempotent", "each record once", "kafka-go has no idempotent producer")
	checks.Check("offsets by time", "by timestamp, earliest and latest; none after the last record", func() error {
		topic := createTopic("times", 1)
		start := time.Now().Add(-100 * time.Second).Truncate(time.Millisecond)
		var messages []kafka.Message
		for index := range 10 {
			messages = append(messages, kafka.Message{Value: []byte("v"), Time: start.Add(time.Duration(index) * time.Second)})
		}
		if err := produce(topic, messages, nil); err != nil {
			return err
		}
		ask := func(request kafka.OffsetRequest) kafka.PartitionOffsets {
			topics := map[string][]kafka.OffsetRequest{topic: {request}}
			return must(client.ListOffsets(context.Background(), &kafka.ListOffsetsRequest{Topics: topics})).Topics[topic][0]
		}
		var found []int64
		for _, after := range []time.Duration{-1, 0, 3_500, 9_000, 9_001} {
			offset := int64(-1)
			for one := range ask(kafka.TimeOffsetOf(0, start.Add(after*time.Millisecond))).Offsets {
				offset = one
			}
			found = append(found, offset)
		}
		found = append(found, ask(kafka.FirstOffsetOf(0)).FirstOffset, ask(kafka.LastOffsetOf(0)).LastOffset)
		return checks.Equal(found, []int64{0, 0, 4, 9, -1, 0, 10}, "offsets")
	})
}

// member consumes in a group until leave is called.
type member struct {
	reader *kafka.Reader
	stop   context.CancelFunc
	ended  chan error
}

func join(group, topic string, consumed *seen) *member {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{broker}, GroupID: group, Topic: topic, StartOffset: kafka.FirstOffset,
		MaxWait: 100 * time.Millisecond, SessionTimeout: 10 * time.Second, HeartbeatInterval: 300 * time.Millisecond,
	})
	ctx, stop := context.WithCancel(context.Background())
	joined := &member{reader, stop, make(chan error, 1)}
	go func() {
		var err error
		for ctx.Err() == nil && err == nil {
			var message kafka.Message
			if message, err = reader.FetchMessage(ctx); err == nil {
				consumed.take(string(message.Value))
				// Commit every consumed record, even while the member is leaving.
				err = reader.CommitMessages(context.Background(), message)
			}
		}
		if ctx.Err() != nil {
			err = nil
		}
		joined.ended <- errors.Join(err, reader.Close())
	}()
	return joined
}

func (m *member) leave() error {
	m.stop()
	return <-m.ended
}

// seen collects the values that members consume.
type seen struct {
	lock   sync.Mutex
	values map[string]bool
}

func (s *seen) take(value string) {
	s.lock.Lock()
	s.values[value] = true
	s.lock.Unlock()
}

func (s *seen) sorted() []string {
	s.lock.Lock()
	defer s.lock.Unlock()
	found := make([]string, 0, len(s.values))
	for value := range s.values {
		found = append(found, value)
	}
	sort.Strings(found)
	return found
}

func committed(group, topic string, partitions int) (sum int64) {
	requested := make([]int, partitions)
	for index := range requested {
		requested[index] = index
	}
	request := &kafka.OffsetFetchRequest{GroupID: group, Topics: map[string][]int{topic: requested}}
	for _, partition := range must(client.OffsetFetch(context.Background(), request)).Topics[topic] {
		sum += max(0, partition.CommittedOffset)
	}
	return sum
}

func isListed(group string) bool {
	for _, one := range must(client.ListGroups(context.Background(), &kafka.ListGroupsRequest{})).Groups {
		if one.GroupID == group {
			return true
		}
	}
	return false
}

func groupChecks() {
	checks.Check("group", "a new member resumes from the committed offsets; list and delete the group", func() error {
		topic, group := createTopic("group", 3), checks.Fresh("kafka-go-group")
		for _, from := range []int{0, 40} {
			expected := checks.Numbered(40, from)
			if err := produce(topic, messagesOf(expected), nil); err != nil {
				return err
			}
			consumed := &seen{values: map[string]bool{}}
			one := join(group, topic, consumed)
			err := checks.Until(func() bool { return len(consumed.sorted()) >= 40 }, func() string { return fmt.Sprint(len(consumed.sorted())) })
			if err := errors.Join(err, one.leave()); err != nil {
				return err
			}
			sort.Strings(expected)
			if err := checks.Equal(consumed.sorted(), expected, "consumed records"); err != nil {
				return err
			}
			if err := checks.Equal(committed(group, topic, 3), from+40, "the sum of committed offsets"); err != nil {
				return err
			}
		}
		if !isListed(group) {
			return errors.New("the group is not listed")
		}
		must(client.DeleteGroups(context.Background(), &kafka.DeleteGroupsRequest{GroupIDs: []string{group}}))
		return checks.Until(func() bool { return !isListed(group) }, func() string { return "the group is deleted" })
	})
	checks.Check("rebalance", "no record is missed while members join and leave during produce", rebalance)
}

func rebalance() error {
	topic, group, count := createTopic("rebalance", 6), checks.Fresh("kafka-go-rebalance"), 1500
	consumed := &seen{values: map[string]bool{}}
	members := []*member{join(group, topic, consumed)}
	for index := 0; index < count; index += 50 {
		if err := produce(topic, messagesOf(checks.Numbered(50, index)), nil); err != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
		if index == 400 || index == 1000 {
			members = append(members, join(group, topic, consumed))
		}
		if index == 700 {
			if err := members[0].leave(); err != nil {
				return err
			}
		}
	}
	size := func() int { return len(consumed.sorted()) }
	err := checks.Until(func() bool { return size() == count }, func() string { return fmt.Sprintf("%d of %d records", size(), count) })
	for _, one := range members[1:] {
		err = errors.Join(err, one.leave())
	}
	return err
}

func adminChecks() {
	background := context.Background()
	checks.Check("admin", "topics: create, reject a duplicate, add partitions, reassign to the same replicas, delete", func() error {
		topic := createTopic("admin", 2)
		config := kafka.TopicConfig{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}
		again := must(client.CreateTopics(background, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{config}}))
		if !errors.Is(again.Errors[topic], kafka.TopicAlreadyExists) {
			return fmt.Errorf("the duplicate topic was not rejected as expected: %v", again.Errors[topic])
		}
		more := []kafka.TopicPartitionsConfig{{Name: topic, Count: 5}}
		if grown := must(client.CreatePartitions(background, &kafka.CreatePartitionsRequest{Topics: more})); grown.Errors[topic] != nil {
			return grown.Errors[topic]
		}
		if err := checks.Until(func() bool { return partitionsOf(topic) == 5 }, func() string { return "five partitions" }); err != nil {
			return err
		}
		leader := must(client.Metadata(background, &kafka.MetadataRequest{Topics: []string{topic}})).Topics[0].Partitions[0].Leader.ID
		same := []kafka.AlterPartitionReassignmentsRequestAssignment{{PartitionID: 0, BrokerIDs: []int{leader}}}
		moved := must(client.AlterPartitionReassignments(background, &kafka.AlterPartitionReassignmentsRequest{
			Topic: topic, Assignments: same, Timeout: 10 * time.Second,
		}))
		if err := errors.Join(moved.Error, moved.PartitionResults[0].Error); err != nil {
			return err
		}
		deleted := must(client.DeleteTopics(background, &kafka.DeleteTopicsRequest{Topics: []string{topic}}))
		return deleted.Errors[topic]
	})
	checks.Check("admin", "configs: describe and alter", func() error {
		topic := createTopic("config", 1, kafka.ConfigEntry{ConfigName: "retention.ms", ConfigValue: "123456"})
		resource := kafka.DescribeConfigRequestResource{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: topic, ConfigNames: []string{"retention.ms"},
		}
		read := func() string {
			request := &kafka.DescribeConfigsRequest{Resources: []kafka.DescribeConfigRequestResource{resource}}
			return must(client.DescribeConfigs(background, request)).Resources[0].ConfigEntries[0].ConfigValue
		}
		if err := checks.Equal(read(), "123456", "retention.ms"); err != nil {
			return err
		}
		change := kafka.IncrementalAlterConfigsRequestConfig{Name: "retention.ms", Value: "654321", ConfigOperation: kafka.ConfigOperationSet}
		must(client.IncrementalAlterConfigs(background, &kafka.IncrementalAlterConfigsRequest{
			Resources: []kafka.IncrementalAlterConfigsRequestResource{{
				ResourceType: kafka.ResourceTypeTopic, ResourceName: topic, Configs: []kafka.IncrementalAlterConfigsRequestConfig{change},
			}},
		}))
		return checks.Until(func() bool { return read() == "654321" }, read)
	})
}

func main() {
	broker = checks.Broker()
	address = kafka.TCP(broker)
	client = &kafka.Client{Addr: address, Timeout: checks.WaitMax}
	produceChecks()
	codecAndTimeChecks()
	groupChecks()
	adminChecks()
}
