package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

// The timeout of a load.
const patience = 10 * time.Minute

// The parameters of a load.
type plan struct {
	operation   string
	root        string
	value       string
	connections int
	window      int
	length      time.Duration
	requests    int
}

// The results of a load.
type outcome struct {
	Operations int   `json:"operations"`
	ElapsedUs  int64 `json:"elapsed_us"`
	P50Us      int64 `json:"p50_us"`
	P99Us      int64 `json:"p99_us"`
	P999Us     int64 `json:"p999_us"`
}

// Sets up and prints `ready`. Runs the load when a line arrives, and prints the results. Cleans up if another line arrives.
// This lets the benchmark measure the servers' CPU time for the load only.
func load(arguments []string) error {
	p, endpoints := parse(arguments)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	clients, err := connect(ctx, endpoints, p.connections)
	if err != nil {
		return err
	}
	work, err := prepare(ctx, p, clients)
	if err != nil {
		return err
	}
	told := bufio.NewScanner(os.Stdin)
	fmt.Println("ready")
	if !told.Scan() {
		return told.Err()
	}
	begun := time.Now()
	latencies, err := work()
	if err != nil {
		return err
	}
	if err := json.NewEncoder(os.Stdout).Encode(summarize(latencies, time.Since(begun))); err != nil {
		return err
	}
	if !told.Scan() {
		return told.Err()
	}
	return remove(ctx, clients[0], p.root)
}

func parse(arguments []string) (plan, []string) {
	var p plan
	flags := flag.NewFlagSet("load", flag.ExitOnError)
	endpoints := flags.String("endpoints", "", "the nodes, with commas between them")
	bytes := flags.Int("bytes", 100, "the size of a value")
	flags.StringVar(&p.operation, "operation", "", "create, create10, set, multi10, get or watch")
	flags.StringVar(&p.root, "root", "", "what all keys begin with")
	flags.IntVar(&p.connections, "connections", 1, "how many clients")
	flags.IntVar(&p.window, "window", 1, "requests that each has on their way")
	flags.DurationVar(&p.length, "length", patience, "for how long")
	flags.IntVar(&p.requests, "requests", 0, "how many at most, if not 0")
	// It exits on an error.
	_ = flags.Parse(arguments)
	p.value = strings.Repeat("x", *bytes)
	return p, strings.Split(*endpoints, ",")
}

// Clients with one connection each, spread round-robin over the nodes.
func connect(ctx context.Context, endpoints []string, count int) ([]*clientv3.Client, error) {
	clients := make([]*clientv3.Client, count)
	for number := range clients {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoints[number%len(endpoints)]}})
		if err != nil {
			return nil, err
		}
		if _, err := client.Get(ctx, "connected"); err != nil {
			return nil, err
		}
		clients[number] = client
	}
	return clients, nil
}

// Prepares the load, and returns a function that runs it and returns the latency of each operation.
func prepare(ctx context.Context, p plan, clients []*clientv3.Client) (func() ([]time.Duration, error), error) {
	if p.operation == "watch" {
		return watchers(ctx, p, clients)
	}
	ask, err := request(ctx, p, clients)
	return func() ([]time.Duration, error) { return closedLoop(p, clients, ask) }, err
}

// Keeps the window of every client full. No two requests get the same number.
func closedLoop(p plan, clients []*clientv3.Client, ask asking) ([]time.Duration, error) {
	lanes := make([][]time.Duration, len(clients)*p.window)
	end := time.Now().Add(p.length)
	var group errgroup.Group
	for lane := range lanes {
		group.Go(func() error {
			for number := lane; time.Now().Before(end) && (p.requests == 0 || number < p.requests); number += len(lanes) {
				sent := time.Now()
				if err := ask(clients[lane%len(clients)], number); err != nil {
					return err
				}
				lanes[lane] = append(lanes[lane], time.Since(sent))
			}
			return nil
		})
	}
	err := group.Wait()
	return slices.Concat(lanes...), err
}

func summarize(latencies []time.Duration, elapsed time.Duration) outcome {
	slices.Sort(latencies)
	at := func(share float64) int64 { return latencies[int(share*float64(len(latencies)-1))].Microseconds() }
	return outcome{len(latencies), elapsed.Microseconds(), at(0.5), at(0.99), at(0.999)}
}

// Removes the keys and their history, which etcd would keep until its storage quota is exhausted.
func remove(ctx context.Context, client *clientv3.Client, root string) error {
	deleted, err := client.Delete(ctx, root, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	_, err = client.Compact(ctx, deleted.Header.Revision, clientv3.WithCompactPhysical())
	return err
}
