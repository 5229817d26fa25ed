// A job that publishes payments, with franz-go.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.AllowAutoTopicCreation(),
	)
	if err != nil {
		log.Fatal(err)
	}
	for number := range 6 {
		payment := &kgo.Record{Topic: "payments", Value: fmt.Appendf(nil, "payment-%d", number)}
		err := client.ProduceSync(context.Background(), payment).FirstErr()
		if err == nil {
			continue
		}
		if slices.Contains(os.Args, "--repaired") {
			log.Fatal(err)
		}
		// Bug: the error is not of this type, so the pointer stays nil.
		var loss *kgo.ErrDataLoss
		errors.As(err, &loss)
		log.Fatalf("cannot write to %s: %v", loss.Topic, err)
	}
}
