// A service that copies orders to invoices exactly once with franz-go, until it gets SIGTERM.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.TransactionalID("billing"),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.AllowAutoTopicCreation(),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()
	// SIGTERM does not interrupt a transaction.
	ctx := context.Background()
	for {
		orders := session.PollFetches(running)
		if running.Err() != nil {
			return
		}
		orders.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		if orders.NumRecords() == 0 {
			continue
		}
		if err := session.Begin(); err != nil {
			log.Fatal(err)
		}
		var invoices []*kgo.Record
		for _, order := range orders.Records() {
			invoices = append(invoices, &kgo.Record{Topic: "invoices", Key: order.Key, Value: order.Value})
		}
		err := session.ProduceSync(ctx, invoices...).FirstErr()
		// After an abort, the session rewinds to the committed offsets.
		if _, err := session.End(ctx, kgo.TransactionEndTry(err == nil)); err != nil {
			log.Fatal(err)
		}
	}
}
