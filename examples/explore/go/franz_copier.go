// A service that copies orders to invoices exactly once, with franz-go.
package main

import (
	"context"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.TransactionalID("billing"),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	)
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	for {
		orders := session.PollRecords(ctx, 2)
		orders.EachError(func(topic string, _ int32, err error) {
			// The client rejoins its group by itself, but can drop a partition that has an error.
			if topic != "" {
				log.Fatal(err)
			}
			log.Print(err)
		})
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
