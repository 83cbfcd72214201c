package orders

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"example.com/orders/zoologtest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestOnlyTheAcceptedOrderIsConsumed(t *testing.T) {
	zoolog := zoologtest.Start(t)
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(zoolog.Kafka, ",")...),
		kgo.AllowAutoTopicCreation(),
		kgo.DefaultProduceTopic("orders"),
		kgo.ConsumerGroup("billing"),
	)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	zoolog.Send(zoologtest.Fields{"command": "fail", "api": "Produce", "error": "INVALID_RECORD"})
	if err := client.ProduceSync(ctx, kgo.StringRecord("coffee")).FirstErr(); !errors.Is(err, kerr.InvalidRecord) {
		t.Fatalf("got %v, want the injected error", err)
	}
	if err := client.ProduceSync(ctx, kgo.StringRecord("tea")).FirstErr(); err != nil {
		t.Fatal(err)
	}

	client.AddConsumeTopics("orders")
	fetches := client.PollFetches(ctx)
	if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "tea" {
		t.Fatalf("got %v and the error %v, want tea", records, fetches.Err())
	}
}
