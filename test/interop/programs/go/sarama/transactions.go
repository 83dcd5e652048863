package main

import (
	"errors"
	"fmt"

	"github.com/IBM/sarama"
	"sentinel/interop/checks"
)

func transactionalProducer(id string) sarama.SyncProducer {
	config := newConfig()
	config.Producer.Idempotent = true
	config.Producer.Transaction.ID = id
	config.Net.MaxOpenRequests = 1
	return checks.Must(sarama.NewSyncProducer([]string{broker}, config))
}

// begin begins a transaction and sends the value to each topic.
func begin(producer sarama.SyncProducer, value string, topics ...string) {
	checks.NoError(producer.BeginTxn())
	for _, topic := range topics {
		checks.NoError(producer.SendMessages(numberedMessages(topic, []string{value})))
	}
}

func transactionChecks() {
	checks.Check("transactional", "commits and aborts are atomic across two topics", func() error {
		debits, credits := checks.Must(createTopic("debits", 1, nil)), checks.Must(createTopic("credits", 1, nil))
		producer := transactionalProducer(checks.Fresh("sarama-transaction"))
		defer producer.Close()
		begin(producer, "first", debits, credits)
		checks.NoError(producer.CommitTxn())
		begin(producer, "aborted", debits, credits)
		checks.NoError(producer.AbortTxn())
		begin(producer, "last", debits, credits)
		checks.NoError(producer.CommitTxn())
		return errors.Join(
			expectIsolated(debits, sarama.ReadCommitted, "first", "last"),
			expectIsolated(credits, sarama.ReadCommitted, "first", "last"),
		)
	})
	checks.Check("transactional", "offsets are committed with the transaction, and discarded if it aborts", func() error {
		topic, group := checks.Must(createTopic("offsets", 1, nil)), checks.Fresh("sarama-offsets")
		producer := transactionalProducer(group)
		defer producer.Close()
		for offset, end := range []func() error{producer.CommitTxn, producer.AbortTxn} {
			begin(producer, "v", topic)
			checks.NoError(producer.AddMessageToTxn(&sarama.ConsumerMessage{Topic: topic, Offset: int64(offset)}, group, nil))
			checks.NoError(end())
		}
		// The next transaction starts once the previous one is complete.
		begin(producer, "last", topic)
		checks.NoError(producer.CommitTxn())
		return checks.Equal(committed(group), 1, "the committed offset")
	})
	checks.Check("transactional", "a new producer fences the previous one and aborts its transaction", func() error {
		topic, id := checks.Must(createTopic("fencing", 1, nil)), checks.Fresh("sarama-fencing")
		zombie := transactionalProducer(id)
		defer zombie.Close()
		begin(zombie, "fenced", topic)
		producer := transactionalProducer(id)
		defer producer.Close()
		begin(producer, "next", topic)
		checks.NoError(producer.CommitTxn())
		if err := zombie.CommitTxn(); !errors.Is(err, sarama.ErrProducerFenced) {
			return fmt.Errorf("expected PRODUCER_FENCED, got %v", err)
		}
		return expectIsolated(topic, sarama.ReadCommitted, "next")
	})
	checks.Check("read_committed", "skips an aborted transaction, unlike read_uncommitted", func() error {
		topic := checks.Must(createTopic("isolation", 1, nil))
		producer := transactionalProducer(checks.Fresh("sarama-transaction"))
		defer producer.Close()
		begin(producer, "aborted", topic)
		checks.NoError(produce(numberedMessages(topic, []string{"after"}), nil))
		checks.NoError(expectIsolated(topic, sarama.ReadUncommitted, "aborted", "after"))
		checks.NoError(producer.AbortTxn())
		return expectIsolated(topic, sarama.ReadCommitted, "after")
	})
}
