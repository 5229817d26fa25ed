// A service that copies orders to invoices at least once with Sarama, until it gets SIGTERM.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/IBM/sarama"
)

type copier struct{ producer sarama.SyncProducer }

func (copier) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (copier) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c copier) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case order, open := <-claim.Messages():
			if !open {
				return nil
			}
			invoice := &sarama.ProducerMessage{
				Topic: "invoices",
				Key:   sarama.ByteEncoder(order.Key),
				Value: sarama.ByteEncoder(order.Value),
			}
			if _, _, err := c.producer.SendMessage(invoice); err != nil {
				log.Fatal(err)
			}
			// Automatic commits cover only marked records.
			session.MarkMessage(order, "")
		case <-session.Context().Done():
			return nil
		}
	}
}

func main() {
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	servers := strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")
	producer, err := sarama.NewSyncProducer(servers, config)
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Close()
	group, err := sarama.NewConsumerGroup(servers, "billing", config)
	if err != nil {
		log.Fatal(err)
	}
	defer group.Close()
	// Consume returns at each rebalance.
	for running.Err() == nil {
		err := group.Consume(running, []string{"orders"}, copier{producer})
		if err != nil && running.Err() == nil {
			log.Fatal(err)
		}
	}
}
