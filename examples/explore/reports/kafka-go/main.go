// A service that copies committed orders to invoices with kafka-go. It exits on any error.
package main

import (
	"context"
	"log"
	"os"
	"strings"

	"github.com/segmentio/kafka-go"
)

func main() {
	servers := strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers:        servers,
		GroupID:        "billing",
		Topic:          "orders",
		IsolationLevel: kafka.ReadCommitted,
	})
	writer := &kafka.Writer{
		Addr:         kafka.TCP(servers...),
		Topic:        "invoices",
		Balancer:     &kafka.Hash{},
		RequiredAcks: kafka.RequireAll,
		BatchSize:    1, // Otherwise each write waits a second for more records.
	}
	ctx := context.Background()
	for {
		order, err := reader.FetchMessage(ctx)
		if err != nil {
			log.Fatal(err)
		}
		invoice := kafka.Message{Key: order.Key, Value: order.Value}
		if err := writer.WriteMessages(ctx, invoice); err != nil {
			log.Fatal(err)
		}
		if err := reader.CommitMessages(ctx, order); err != nil {
			log.Fatal(err)
		}
	}
}
