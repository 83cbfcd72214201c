package main

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// The same as the number of znodes in the get and set workloads.
	keys = 1000
	// The puts of a transaction.
	puts = 10
)

// Sends the request with the given number and checks its response.
type asking func(client *clientv3.Client, number int) error

// The cheapest etcd request that is equivalent to the named ZooKeeper operation.
func request(ctx context.Context, p plan, clients []*clientv3.Client) (asking, error) {
	fresh := func(number int) string { return fmt.Sprintf("%s/%010d", p.root, number) }
	standing := func(number int) string { return fresh(number % keys) }
	put := func(key func(int) string) asking {
		return func(client *clientv3.Client, number int) error {
			_, err := client.Put(ctx, key(number), p.value)
			return err
		}
	}
	transaction := func(key func(int) string) asking {
		return func(client *clientv3.Client, number int) error {
			operations := make([]clientv3.Op, puts)
			for index := range operations {
				operations[index] = clientv3.OpPut(key(number*puts+index), p.value)
			}
			_, err := client.Txn(ctx).Then(operations...).Commit()
			return err
		}
	}
	// A serializable read from the local replica, as in ZooKeeper. By default etcd contacts the leader first.
	get := func(client *clientv3.Client, number int) error {
		found, err := client.Get(ctx, standing(number), clientv3.WithSerializable())
		if err == nil && (len(found.Kvs) != 1 || len(found.Kvs[0].Value) != len(p.value)) {
			return fmt.Errorf("%s is not what was written", standing(number))
		}
		return err
	}
	switch p.operation {
	case "create":
		return put(fresh), nil
	case "create10":
		return transaction(fresh), nil
	case "set":
		return put(standing), fill(ctx, clients, transaction(standing))
	case "multi10":
		return transaction(standing), fill(ctx, clients, transaction(standing))
	case "get":
		return get, fill(ctx, clients, transaction(standing))
	}
	return nil, fmt.Errorf("there is no operation %q", p.operation)
}

// Writes the fixed key set, and waits until every node has it.
func fill(ctx context.Context, clients []*clientv3.Client, write asking) error {
	for number := range keys / puts {
		if err := write(clients[0], number); err != nil {
			return err
		}
	}
	for _, client := range clients {
		if _, err := client.Get(ctx, "written"); err != nil {
			return err
		}
	}
	return nil
}

// All clients but the first watch one key. The first repeatedly sets it and waits until all are notified.
func watchers(ctx context.Context, p plan, clients []*clientv3.Client) (func() ([]time.Duration, error), error) {
	heard := make(chan time.Time, len(clients))
	for _, client := range clients[1:] {
		events := client.Watch(ctx, p.root, clientv3.WithCreatedNotify())
		if created := <-events; !created.Created {
			return nil, fmt.Errorf("a watch is refused: %w", created.Err())
		}
		go func() {
			for answer := range events {
				for range answer.Events {
					heard <- time.Now()
				}
			}
		}()
	}
	return func() (latencies []time.Duration, err error) {
		for end := time.Now().Add(p.length); time.Now().Before(end); {
			sent := time.Now()
			if _, err := clients[0].Put(ctx, p.root, "y"); err != nil {
				return nil, err
			}
			for range clients[1:] {
				select {
				case at := <-heard:
					latencies = append(latencies, at.Sub(sent))
				case <-ctx.Done():
					return nil, fmt.Errorf("an event does not come: %w", ctx.Err())
				}
			}
		}
		return latencies, nil
	}, nil
}
