// Command rarer puts the commands into a cluster's logs that command load does not. It is compiled with the client of
// that cluster's commit.
//
//	rarer ENDPOINTS write
//	rarer ENDPOINTS abandon PID...   kills these processes in the middle of transactions, and waits for their successors
//	rarer ENDPOINTS collect          needs a short retention
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

const patience = 2 * time.Minute

var ctx = context.Background()

func main() {
	kv, err := client.Open(ctx, client.Options{Endpoints: strings.Split(os.Args[1], ","), DialTimeout: patience, Timeout: patience})
	if err != nil {
		log.Fatal(err)
	}
	switch os.Args[2] {
	case "write":
		writeRarerCommands(kv, "a", "b") // in one shard
		writeRarerCommands(kv, "c", "x") // in two
		deleteLongRange(kv)
	case "abandon":
		abandonParts(kv, os.Args[3:])
	case "collect":
		advanceGCThreshold(kv)
	}
}

// writeRarerCommands writes what command load does not, to keys with two prefixes. Each write is sent twice under one
// operation ID, so that the second attempt has to find the first.
func writeRarerCommands(kv *client.Client, a, b string) {
	key := func(prefix string, i int) []byte { return fmt.Append(nil, prefix, i) }
	twice := func(want error, write func(client.CallOption) error) {
		op, err := kv.NewOperation(ctx)
		if err != nil {
			log.Fatal(err)
		}
		for range 2 {
			if err := write(client.WithOperation(op)); !errors.Is(err, want) {
				log.Fatalf("got %v, want %v", err, want)
			}
		}
	}
	batch := func(want error, request client.BatchRequest) {
		twice(want, func(op client.CallOption) error { return second(kv.Batch(ctx, request, op)) })
	}
	for i := range 6 {
		twice(nil, func(op client.CallOption) error { return second(kv.Put(ctx, key(a, i), key("value", i), op)) })
		batch(nil, client.BatchRequest{Then: []client.BatchOp{client.PutOp(key(b, i), nil), client.GetOp(key(a, i))}})
	}
	twice(nil, func(op client.CallOption) error { return second(kv.Delete(ctx, key(a, 0), op)) })
	for _, condition := range []client.Condition{client.IfPresent(), client.IfAbsent(), client.IfValue(key("value", 1)), client.IfRevision(1)} {
		compares := []client.Compare{{Key: key(a, 1), If: condition}}
		then := []client.BatchOp{client.ScanOp(key(a, 0), key(a, 9)), client.DeleteRangeOp(key(b, 0), key(b, 2))}
		batch(nil, client.BatchRequest{Compares: compares, Then: then})
		batch(nil, client.BatchRequest{Compares: compares, Then: then, Else: []client.BatchOp{client.PutOp(key(b, 1), nil), client.DeleteOp(key(a, 2))}})
	}
	batch(nil, client.BatchRequest{Compares: []client.Compare{client.Unchanged(key(b, 0), key(b, 9), 1)}, Then: []client.BatchOp{client.DeleteOp(key(a, 1))}})
	leased := client.PutOp(key(b, 7), nil)
	leased.Lease = 12345 // was never granted
	batch(client.ErrLeaseNotFound, client.BatchRequest{Compares: []client.Compare{{Key: key(a, 7), If: client.IfAbsent()}}, Then: []client.BatchOp{leased}})
}

// deleteLongRange deletes more keys than a batch can, for which there is a command of its own.
func deleteLongRange(kv *client.Client) {
	const perBatch = 100
	for first := 0; first <= shard.DeleteRangeMax; first += perBatch {
		var request client.BatchRequest
		for i := range perBatch {
			request.Then = append(request.Then, client.PutOp(fmt.Append(nil, "e", first+i), nil))
		}
		if _, err := kv.Batch(ctx, request); err != nil {
			log.Fatal(err)
		}
	}
	if _, err := kv.DeleteRange(ctx, []byte("e"), []byte("f")); err != nil {
		log.Fatal(err)
	}
}

func second[T any](_ T, err error) error { return err }

// abandonParts kills the coordinators of transactions over two shards. The client repeats what was in flight.
func abandonParts(kv *client.Client, processes []string) {
	const writers, batches = 32, 4
	var writing sync.WaitGroup
	written := make(chan struct{}, writers*batches)
	for w := range writers {
		writing.Go(func() {
			for range batches {
				request := client.BatchRequest{Then: []client.BatchOp{client.PutOp(fmt.Append(nil, "d", w), nil), client.PutOp(fmt.Append(nil, "y", w), nil)}}
				if _, err := kv.Batch(ctx, request); err != nil {
					log.Fatal(err)
				}
				written <- struct{}{}
			}
		})
	}
	for range writers + writers/2 {
		<-written
	}
	for _, process := range processes {
		id, err := strconv.Atoi(process)
		if err == nil {
			err = syscall.Kill(id, syscall.SIGKILL)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
	writing.Wait()
}

// advanceGCThreshold writes until the leaders have proposed a threshold. A retry from before it is then refused.
func advanceGCThreshold(kv *client.Client) {
	key := []byte("y garbage")
	op, err := kv.NewOperation(ctx)
	for ; err == nil; time.Sleep(20 * time.Millisecond) {
		if _, err = kv.Put(ctx, key, nil); err == nil {
			_, err = kv.Delete(ctx, key, client.WithOperation(op))
		}
	}
	if !errors.As(err, new(*client.OutcomeLostError)) {
		log.Fatal(err)
	}
}
