package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func ExampleClient_Add() {
	c, stop := exampleClient()
	defer stop()
	ctx := context.Background()

	for _, delta := range []int64{5, -2} {
		sum, _, err := c.Add(ctx, []byte("stock/17"), delta)
		check(err)
		fmt.Println(sum)
	}
	// Output:
	// 5
	// 3
}

func TestWatchSeesAnAddAsAPut(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	ctx, key := t.Context(), []byte("n")
	created := must(c.Put(ctx, key, []byte("+7\n")))
	w := must(c.Watch(ctx, client.WatchOptions{Key: key, From: created + 1, Previous: true}))
	defer w.Close()
	if _, _, err := c.Add(ctx, key, math.MaxInt64, client.WithOperation(must(c.NewOperation(ctx)))); err == nil {
		t.Error("no overflow") // its marker is no event
	}
	_, revision, err := c.Add(ctx, key, 1)
	check(err)
	var events []client.Event
	for len(events) == 0 {
		events = must(w.Next()).Events
	}
	if e := events[0]; string(e.Value) != "8" || e.Revision != revision || e.Version != 2 || e.CreateRevision != created ||
		string(e.Previous.Value) != "+7\n" {
		t.Errorf("%+v after %+v", e, e.Previous)
	}
}

// A node of cluster version 14 cannot decode an add.
func TestAddOnAnOlderNode(t *testing.T) {
	cluster, c := openCluster(t, 1)
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			return shard.Response{ID: q.ID, Err: shard.ErrMalformed}, cmd.MayWrite()
		}
	})
	_, _, err := c.Add(t.Context(), []byte("n"), 1)
	if !errors.As(err, new(*client.InvalidError)) || !strings.Contains(err.Error(), "upgrade finalize") {
		t.Errorf("an add: %v", err)
	}
	if _, err := c.Put(t.Context(), []byte("n"), nil); !errors.Is(err, shard.ErrMalformed) {
		t.Errorf("a put, which every node knows: %v", err)
	}
}
