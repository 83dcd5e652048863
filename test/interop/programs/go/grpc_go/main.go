// Reads large streams with grpc-go, which grows its flow-control windows while streams are open.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"

	"sentinel/interop/checks"
)

const (
	topic   = "grpc-go"
	streams = 24
	records = 24
	size    = 1_000_000
)

// raw is a codec that passes messages through as bytes. Other checks verify their contents with generated code.
type raw struct{}

func (raw) Marshal(message any) ([]byte, error) { return *(message.(*[]byte)), nil }
func (raw) Unmarshal(data []byte, message any) error {
	*(message.(*[]byte)) = append([]byte(nil), data...)
	return nil
}
func (raw) Name() string { return "proto" }

func field(message []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, number, protowire.BytesType), value)
}

func connect(options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient(checks.Broker(), append(options,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(raw{}), grpc.MaxCallRecvMsgSize(64<<20)))...)
}

func produce(connection *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeout(context.Background(), checks.WaitMax)
	defer cancel()
	record := field(nil, 2, make([]byte, size))
	for sent := 0; sent < records; sent++ {
		var reply []byte
		request := field(field(nil, 1, []byte(topic)), 3, record)
		if err := connection.Invoke(ctx, "/sentinel.Sentinel/Produce", &request, &reply); err != nil {
			return err
		}
	}
	return nil
}

// consume reads the whole topic and counts its records.
func consume(connection *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*checks.WaitMax)
	defer cancel()
	stream, err := connection.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/sentinel.Sentinel/Consume")
	if err != nil {
		return err
	}
	request := field(nil, 1, []byte(topic))
	if err := errors.Join(stream.SendMsg(&request), stream.CloseSend()); err != nil {
		return err
	}
	for found := 0; ; found++ {
		var record []byte
		if err := stream.RecvMsg(&record); err == io.EOF {
			return checks.Equal(found, records, "the number of records")
		} else if err != nil {
			return fmt.Errorf("after %d records: %w", found, err)
		}
		if len(record) < size {
			return fmt.Errorf("record %d has %d bytes", found, len(record))
		}
	}
}

func main() {
	connection, err := connect()
	checks.Check("unary", "24 records of 1 MB", func() error { return errors.Join(err, produce(connection)) })
	checks.Check("stream", "24 MB, five times, each on a new connection", func() error {
		for try := 0; try < 5; try++ {
			fresh, err := connect()
			if err == nil {
				err = consume(fresh)
			}
			if err = errors.Join(err, fresh.Close()); err != nil {
				return fmt.Errorf("try %d: %w", try, err)
			}
		}
		return nil
	})
	checks.Check("stream", "24 concurrent streams of 24 MB on one connection", func() error {
		start := time.Now()
		failures := make([]error, streams)
		var all sync.WaitGroup
		for each := range failures {
			all.Add(1)
			go func() {
				defer all.Done()
				failures[each] = consume(connection)
			}()
		}
		all.Wait()
		if err := errors.Join(failures...); err != nil {
			return fmt.Errorf("after %v: %w", time.Since(start).Round(time.Millisecond), err)
		}
		return nil
	})
}
