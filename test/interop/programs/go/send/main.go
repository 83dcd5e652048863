// Produces each line of stdin: send CLIENT HOST:PORT TOPIC USER PASSWORD. Fails on a client error.
package main

import (
	"bufio"
	"context"
	"os"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

const batch = 25

func withSarama(address, topic, user, password string, values []string) error {
	config := sarama.NewConfig()
	config.Version = sarama.V4_0_0_0
	config.Producer.Return.Successes = true
	config.Net.TLS.Config = tlsConfig()
	config.Net.TLS.Enable = config.Net.TLS.Config != nil
	config.Net.SASL.Enable = mechanism() != ""
	config.Net.SASL.Mechanism = sarama.SASLMechanism(mechanism())
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaScram{} }
	config.Net.SASL.User = user
	config.Net.SASL.Password = password
	producer, err := sarama.NewSyncProducer([]string{address}, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	for ; len(values) > 0; values = values[min(batch, len(values)):] {
		var messages []*sarama.ProducerMessage
		for _, value := range values[:min(batch, len(values))] {
			messages = append(messages, &sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
		}
		if err := producer.SendMessages(messages); err != nil {
			return err.(sarama.ProducerErrors)[0]
		}
	}
	return nil
}

func withFranz(address, topic, user, password string, values []string) error {
	options := append(franzSecurity(user, password), kgo.SeedBrokers(address))
	// franz-go compresses by default, but quotas count the bytes on the wire.
	uncompressed := kgo.ProducerBatchCompression(kgo.NoCompression())
	client, err := kgo.NewClient(append(options, uncompressed, kgo.ProducerBatchMaxBytes(50_000))...)
	if err != nil {
		return err
	}
	defer client.Close()
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte(value)})
	}
	return client.ProduceSync(context.Background(), records...).FirstErr()
}

func withKafkaGo(address, topic, user, password string, values []string) error {
	transport := &kafka.Transport{SASL: kafkaGoMechanism(user, password), TLS: tlsConfig()}
	writer := &kafka.Writer{Addr: kafka.TCP(address), Topic: topic, Transport: transport, BatchSize: batch}
	// kafka-go does not wait for acknowledgements by default.
	writer.RequiredAcks = kafka.RequireAll
	defer writer.Close()
	var messages []kafka.Message
	for _, value := range values {
		messages = append(messages, kafka.Message{Value: []byte(value)})
	}
	return writer.WriteMessages(context.Background(), messages...)
}

func main() {
	var values []string
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		values = append(values, lines.Text())
	}
	clients := map[string]func(address, topic, user, password string, values []string) error{
		"sarama": withSarama, "franz-go": withFranz, "segmentio/kafka-go": withKafkaGo,
	}
	if err := clients[os.Args[1]](os.Args[2], os.Args[3], os.Args[4], os.Args[5], values); err != nil {
		panic(err)
	}
}
