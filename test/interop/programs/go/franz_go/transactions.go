package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"sentinel/interop/checks"
)

// begin begins a transaction and sends the value to each topic.
func begin(ctx context.Context, producer *kgo.Client, value string, topics ...string) {
	checks.NoError(producer.BeginTransaction())
	for _, topic := range topics {
		checks.NoError(producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
	}
}

func expectIsolated(topic string, level kgo.IsolationLevel, expected ...string) error {
	consumer := newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level))
	defer consumer.Close()
	return checks.Equal(values(checks.Must(take(consumer, len(expected)))), expected, "consumed records")
}

func transactionChecks() {
	checks.Check("transactional", "commits and aborts are atomic across two topics", func() error {
		ctx, cancel := within()
		defer cancel()
		debits, credits := checks.Must(createTopic("debits", 1, nil)), checks.Must(createTopic("credits", 1, nil))
		producer := newClient(kgo.TransactionalID(checks.Fresh("franz-transaction")))
		defer producer.Close()
		for _, value := range []string{"first", "aborted", "last"} {
			begin(ctx, producer, value, debits, credits)
			checks.NoError(producer.EndTransaction(ctx, value != "aborted"))
		}
		return errors.Join(
			expectIsolated(debits, kgo.ReadCommitted(), "first", "last"),
			expectIsolated(credits, kgo.ReadCommitted(), "first", "last"),
		)
	})
	checks.Check("transactional", "a GroupTransactSession copies each record once despite aborts", func() error {
		return copyWithAborts("classic")
	})
	checks.Check("transactional", "a new producer fences the previous one and aborts its transaction", func() error {
		ctx, cancel := within()
		defer cancel()
		topic, id := checks.Must(createTopic("fencing", 1, nil)), kgo.TransactionalID(checks.Fresh("franz-fencing"))
		zombie, producer := newClient(id), newClient(id)
		defer zombie.Close()
		defer producer.Close()
		begin(ctx, zombie, "fenced", topic)
		begin(ctx, producer, "next", topic)
		checks.NoError(producer.EndTransaction(ctx, kgo.TryCommit))
		if err := zombie.EndTransaction(ctx, kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
			return fmt.Errorf("expected PRODUCER_FENCED, got %v", err)
		}
		return expectIsolated(topic, kgo.ReadCommitted(), "next")
	})
	checks.Check("read_committed", "stops at an open transaction and skips it once aborted, unlike read_uncommitted", func() error {
		ctx, cancel := within()
		defer cancel()
		topic := checks.Must(createTopic("isolation", 1, nil))
		producer := newClient(kgo.TransactionalID(checks.Fresh("franz-transaction")))
		defer producer.Close()
		checks.NoError(produce(numberedRecords(topic, []string{"before"})))
		begin(ctx, producer, "open", topic)
		checks.NoError(produce(numberedRecords(topic, []string{"after"})))
		checks.NoError(expectIsolated(topic, kgo.ReadCommitted(), "before"))
		checks.NoError(expectIsolated(topic, kgo.ReadUncommitted(), "before", "open", "after"))
		checks.NoError(producer.EndTransaction(ctx, kgo.TryAbort))
		return expectIsolated(topic, kgo.ReadCommitted(), "before", "after")
	})
}

// copyWithAborts copies a topic in a group of the given type, and aborts every second transaction.
func copyWithAborts(groupType string, options ...kgo.Opt) error {
	ctx, cancel := within()
	defer cancel()
	input, output := checks.Must(createTopic("input", 1, nil)), checks.Must(createTopic("output", 1, nil))
	group, expected := checks.Fresh("franz-copy"), checks.Numbered(20, 0)
	checks.NoError(produce(numberedRecords(input, expected)))
	session := checks.Must(kgo.NewGroupTransactSession(clientOptions(
		append(options, kgo.TransactionalID(group), kgo.ConsumerGroup(group), kgo.ConsumeTopics(input))...,
	)...))
	defer session.Close()
	for copied, round := 0, 0; copied < len(expected); round++ {
		fetches := session.PollRecords(ctx, 10)
		checks.NoError(errors.Join(fetches.Err(), session.Begin()))
		checks.NoError(session.ProduceSync(ctx, numberedRecords(output, values(fetches.Records()))...).FirstErr())
		if checks.Must(session.End(ctx, round%2 == 1)) {
			copied += fetches.NumRecords()
		}
	}
	// The offsets are unstable until the group's coordinator has learned the outcome of the last transaction.
	var offset kadm.OffsetResponse
	checks.NoError(checks.Until(func() bool {
		offset, _ = checks.Must(admin.FetchOffsets(kadm.RequireStable(ctx), group)).Lookup(input, 0)
		return !errors.Is(offset.Err, kerr.UnstableOffsetCommit)
	}, func() string { return "stable offsets" }))
	_, isListed := checks.Must(admin.ListGroupsByType(ctx, []string{groupType}))[group]
	return errors.Join(
		checks.Equal(isListed, true, "listed as a "+groupType+" group"),
		checks.Equal(offset.At, len(expected), "the committed offset"),
		expectIsolated(output, kgo.ReadCommitted(), expected...),
	)
}

func consumerProtocolChecks() {
	checks.Check("KIP-848", "a GroupTransactSession copies each record once despite aborts", func() error {
		return copyWithAborts("consumer", kgo.ServerSideBalancer())
	})
	balancers := map[string]kgo.GroupBalancer{"uniform": kgo.CooperativeStickyBalancer(), "range": kgo.RangeBalancer()}
	for name, balancer := range balancers {
		checks.Check("KIP-848", name+": no record is missed while members join and leave during produce", func() error {
			return rebalance(kgo.ServerSideBalancer(), kgo.Balancers(balancer))
		})
	}
}
