// A service that copies orders to invoices at least once, through a share group with franz-go.
package main

import (
	"context"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.ShareGroup("billing"),
		kgo.ConsumeTopics("orders"),
	)
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	for {
		orders := client.PollRecords(ctx, 2)
		orders.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		for _, order := range orders.Records() {
			invoice := &kgo.Record{Topic: "invoices", Key: order.Key, Value: order.Value}
			if err := client.ProduceSync(ctx, invoice).FirstErr(); err != nil {
				log.Print(err)
				order.Ack(kgo.AckRelease)
			} else {
				order.Ack(kgo.AckAccept)
			}
		}
	}
}
