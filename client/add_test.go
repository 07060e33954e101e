package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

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

func TestAnAddGivesANewKeyItsLease(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	ctx := t.Context()
	calls := map[string]func(key []byte, o client.CallOption) error{
		"Add": func(key []byte, o client.CallOption) error {
			_, _, err := c.Add(ctx, key, 1, o)
			return err
		},
		"Batch": func(key []byte, o client.CallOption) error {
			_, err := c.Batch(ctx, client.BatchRequest{Then: []client.BatchOp{client.AddOp(key, 1)}}, o)
			return err
		},
		"large Batch": func(key []byte, o client.CallOption) error {
			then := []client.BatchOp{client.AddOp(key, 1), client.DeleteAllOp([]byte("~"), nil)}
			res, err := c.Batch(ctx, client.BatchRequest{Then: then}, o)
			if err == nil && res.Results[0].KeyMeta != must(c.Get(ctx, key)).KeyMeta {
				t.Errorf("the result has %+v", res.Results[0].KeyMeta)
			}
			return err
		},
		"Tx.Add": func(key []byte, o client.CallOption) error {
			_, err := c.Transact(ctx, func(tx *client.Tx) error { return errors.Join(tx.Add(key, 2, o), tx.Add(key, -1)) })
			return err
		},
	}
	for name, add := range calls {
		lease, ended := must(c.Grant(ctx, time.Hour)).ID, must(c.Grant(ctx, time.Hour)).ID
		check(c.Revoke(ctx, ended))
		leased, expiring, permanent := []byte(name+"/leased"), []byte(name+"/expiring"), []byte(name+"/permanent")
		if err := add(leased, client.WithLease(ended)); !errors.Is(err, client.ErrLeaseNotFound) {
			t.Errorf("%s with a lease that has ended: %v", name, err)
		}
		check(add(leased, client.WithLease(lease)))
		check(add(permanent, client.WithLease(0)))
		for _, key := range [][]byte{leased, expiring, permanent} {
			check(add(key, client.WithTTL(time.Hour)))
		}
		leaseOf := func(key []byte) client.LeaseID { return must(c.Get(ctx, key)).Lease }
		if leaseOf(leased) != lease || leaseOf(expiring) == 0 || leaseOf(permanent) != 0 {
			t.Errorf("%s: the leases are %v, %v and %v", name, leaseOf(leased), leaseOf(expiring), leaseOf(permanent))
		}
	}

	key := []byte("Add/permanent")
	must(c.Transact(ctx, func(tx *client.Tx) error {
		return errors.Join(tx.Delete(key), tx.Add(key, 5, client.WithTTL(time.Hour)))
	}))
	if kv := must(c.Get(ctx, key)); string(kv.Value) != "5" || kv.Lease == 0 {
		t.Errorf("an add after a delete has left %+v", kv)
	}
}

// Such batches also work below cluster version 16.
func TestAnAddToAPresentKeyNeedsNoLease(t *testing.T) {
	c, stop := exampleClient()
	defer stop()
	ctx, key := t.Context(), []byte("counter")
	revision, ended := must(c.Put(ctx, key, []byte("1"))), must(c.Grant(ctx, time.Hour)).ID
	check(c.Revoke(ctx, ended))
	add := []client.BatchOp{client.AddOp(key, 1)}
	for i, q := range []client.BatchRequest{
		{Compares: []client.Compare{{Key: key, If: client.IfRevision(revision)}}, Then: add},
		{Compares: []client.Compare{{Key: key, If: client.IfPresent()}}, Then: add},
		{Compares: []client.Compare{{Key: key, If: client.IfAbsent()}}, Else: add},
	} {
		if _, err := c.Batch(ctx, q, client.WithLease(ended)); err != nil {
			t.Errorf("batch %d: %v", i, err)
		}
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
