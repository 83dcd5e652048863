// Prints the first values of partition 0: read CLIENT HOST:PORT TOPIC COUNT.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

func must[Value any](value Value, err error) Value {
	if err != nil {
		panic(err)
	}
	return value
}

// open returns a function that reads the next value.
func open(client, address, topic string) func() []byte {
	switch client {
	case "sarama":
		config := sarama.NewConfig()
		config.Version = sarama.V4_0_0_0
		partition := must(must(sarama.NewConsumer([]string{address}, config)).ConsumePartition(topic, 0, sarama.OffsetOldest))
		return func() []byte { return (<-partition.Messages()).Value }
	case "franz-go":
		from := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}
		consumer := must(kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumePartitions(from)))
		return func() []byte {
			fetches := consumer.PollRecords(context.Background(), 1)
			return must(fetches.Records(), fetches.Err())[0].Value
		}
	case "segmentio/kafka-go":
		reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{address}, Topic: topic})
		return func() []byte { return must(reader.ReadMessage(context.Background())).Value }
	}
	panic("no such client: " + client)
}

func main() {
	next := open(os.Args[1], os.Args[2], os.Args[3])
	for left := must(strconv.Atoi(os.Args[4])); left > 0; left-- {
		fmt.Println(string(next()))
	}
}
