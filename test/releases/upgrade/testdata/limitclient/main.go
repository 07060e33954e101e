// Command limitclient runs a client of an earlier commit into the limits of today's cluster. The prefix "full/" is at its quota, and
// "slow/" has a rate of 1. It panics at the first wrong answer.
//
//	limitclient ADDRESS
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func main() {
	ctx := context.Background()
	c := must(client.Open(ctx, client.Options{Endpoints: []string{os.Args[1]}}))
	defer c.Close()

	expectFull(failure(c.Put(ctx, []byte("full/new"), nil)))
	expectFull(failure(c.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.PutOp([]byte("a"), nil), client.PutOp([]byte("full/new"), nil)}})))

	for range 3 { // the client waits for the rate
		must(c.Put(ctx, []byte("slow/k"), nil))
	}
	must(c.Put(ctx, []byte("slow/k"), make([]byte, 1<<20))) // a debt of a minute
	short, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_, err := c.Put(short, []byte("slow/k"), nil)
	expect(errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), shard.ErrBusy.Error()), err)
	must(c.Put(ctx, []byte("other"), nil))
}

func expectFull(err error) {
	expect(errors.As(err, new(*shard.InvalidError)) && strings.Contains(err.Error(), `prefix "full/" has reached its quota`), err)
}

func expect(ok bool, err error) {
	if !ok || errors.Is(err, shard.ErrUndetermined) {
		panic(fmt.Sprintf("%T: %v", err, err))
	}
}

func failure[T any](_ T, err error) error { return err }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
