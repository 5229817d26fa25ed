// Tests a franz-go producer and consumer across a leader crash. Run it with `go test`.
package examples

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"highwater.invalid/highwater"
	"highwater.invalid/highwater/action"
)

func TestEveryRecordSurvivesALeaderCrashOnce(t *testing.T) {
	cluster := highwater.New(t, highwater.Options{})
	perform := func(a action.Action) highwater.Outcome {
		t.Helper()
		outcome, err := cluster.Perform(a)
		if err != nil {
			t.Fatal(err)
		}
		return outcome
	}
	perform(action.CreateTopic{Topic: "orders", Config: map[string]string{"min.insync.replicas": "2"}})

	client, err := kgo.NewClient(
		kgo.SeedBrokers(cluster.Brokers()...),
		kgo.DefaultProduceTopic("orders"),
		kgo.ConsumeTopics("orders"),
		// The default of five seconds would delay the discovery of the new leader.
		kgo.MetadataMinAge(100*time.Millisecond),
	)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	// The leader replicates the first batch, but dies before the producer has the acknowledgement.
	perform(action.ClientFault{
		Action: action.ClientFaultActionPause,
		When:   action.WhenAfter,
		API:    "Produce",
		Count:  action.Ptr(1),
		Name:   "ack",
	})
	var sent []string
	results := make(chan error, 10)
	for i := range cap(results) {
		sent = append(sent, fmt.Sprint("order ", i))
		client.Produce(ctx, kgo.StringRecord(sent[i]), func(_ *kgo.Record, err error) { results <- err })
	}
	perform(action.Wait{Fault: "ack", Hits: action.Ptr(1)})
	killed := perform(action.Kill{Node: "leader:orders"}).Node
	perform(action.Wait{Topic: "orders", NotLeader: &killed})
	for range sent {
		if err := <-results; err != nil {
			t.Fatal(err)
		}
	}

	// The producer is idempotent, so its retry has added no duplicate.
	if kept, err := cluster.Consume("orders"); err != nil || !slices.Equal(kept, sent) {
		t.Fatalf("the topic has %q (%v), want %q", kept, err, sent)
	}
	var received []string
	for len(received) < len(sent) && ctx.Err() == nil {
		for _, record := range client.PollFetches(ctx).Records() {
			received = append(received, string(record.Value))
		}
	}
	if !slices.Equal(received, sent) {
		t.Fatalf("consumed %q, want %q", received, sent)
	}
}
