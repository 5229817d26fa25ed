// Starts the image with the Testcontainers module for Go, and reads back what it writes.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

func roundTrip(ctx context.Context) (err error) {
	// The module formats the directory with a random id, whatever CLUSTER_ID it passes.
	container, err := kafka.Run(ctx, os.Getenv("HIGHWATER_IMAGE"), kafka.WithClusterID("test-cluster"))
	defer func() {
		err = errors.Join(err, testcontainers.TerminateContainer(container, testcontainers.StopTimeout(0)))
	}()
	if err != nil {
		return err
	}
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)),
		kgo.AllowAutoTopicCreation(),
		kgo.DefaultProduceTopic("events"),
		kgo.ConsumeTopics("events"),
		kgo.ConsumerGroup("go"),
		kgo.MetadataMinAge(100*time.Millisecond),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	values := []string{"one", "two", "three"}
	for _, value := range values {
		if err := client.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
			return fmt.Errorf("produce %q: %w", value, err)
		}
	}
	var received []string
	for len(received) < len(values) {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume after %q: %w", received, err)
		}
		fetches.EachRecord(func(record *kgo.Record) { received = append(received, string(record.Value)) })
	}
	if !slices.Equal(received, values) {
		return fmt.Errorf("read %q, expected %q", received, values)
	}
	fmt.Printf("Go: read %d records\n", len(received))
	return nil
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	err := roundTrip(ctx)
	cancel()
	if err != nil {
		log.Fatal(err)
	}
}
