// Prints the quoted values of partition 0 until kafka-go reports no lag: kafka_go_to_end HOST:PORT TOPIC.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/segmentio/kafka-go"
)

func main() {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{os.Args[1]}, Topic: os.Args[2]})
	for {
		message, err := reader.ReadMessage(context.Background())
		if err != nil {
			panic(err)
		}
		fmt.Printf("%q\n", message.Value)
		if message.Offset+1 >= message.HighWaterMark {
			return
		}
	}
}
