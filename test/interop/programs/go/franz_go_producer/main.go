// A franz-go producer for test/faults/cluster/producer_program.ts.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	addresses, topic, name := strings.Split(os.Args[1], ","), os.Args[2], os.Args[4]
	partitions, err := strconv.Atoi(os.Args[3])
	if err != nil {
		panic(err)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		panic(err)
	}
	stopping := make(chan struct{})
	go func() {
		io.Copy(io.Discard, os.Stdin)
		close(stopping)
	}()
	for number := 0; ; number++ {
		sent := number
		record := &kgo.Record{Topic: topic, Partition: int32(number % partitions), Value: fmt.Appendf(nil, "%s %d", name, number)}
		client.Produce(context.Background(), record, func(stored *kgo.Record, err error) {
			if err != nil {
				fmt.Printf("error %v\n", err)
			} else {
				fmt.Printf("%d %d %d\n", stored.Partition, stored.Offset, sent)
			}
		})
		select {
		case <-stopping:
			client.Flush(context.Background())
			client.Close()
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
}
