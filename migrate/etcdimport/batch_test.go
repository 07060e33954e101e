package etcdimport

// Package test/etcd/migration runs whole imports against etcd itself.

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

func TestWhatSharesABatch(t *testing.T) {
	create := func(key string, lease int64) write { // at a revision that the key's first letter gives
		return putOf(&mvccpb.KeyValue{Key: []byte(key), Lease: lease, CreateRevision: int64(key[0])}, true)
	}
	update := func(key string, lease int64) write {
		return putOf(&mvccpb.KeyValue{Key: []byte(key), Lease: lease}, false)
	}
	for name, c := range map[string]struct {
		first          group
		next           write
		strict, shares bool
	}{
		"no leases":           {first: group{create("a", 0)}, next: create("b", 0), shares: true},
		"strict order":        {first: group{create("a", 0)}, next: create("b", 0), strict: true},
		"one revision":        {first: group{create("a1", 0)}, next: create("a2", 0), strict: true, shares: true},
		"one lease":           {first: group{create("a", 1)}, next: create("b", 1), shares: true},
		"two leases":          {first: group{create("a", 1)}, next: create("b", 2)},
		"one of two leases":   {first: group{create("a", 1), create("b", 2)}, next: create("c", 2)},
		"an older lease":      {first: group{create("a", 1), create("b1", 0)}, next: create("b2", 2)},
		"updates":             {first: group{create("a", 1)}, next: update("a", 2), strict: true, shares: true},
		"created again":       {first: group{{op: client.DeleteOp([]byte("a"))}}, next: create("a", 0)},
		"too many operations": {first: make(group, shard.BatchOpsMax), next: create("a", 0)},
		"too many bytes":      {first: group{{op: client.PutOp(nil, make([]byte, batchBytes))}}, next: create("a", 0)},
	} {
		var b batch
		b.add(c.first)
		order := map[bool]bulkload.Order{true: bulkload.OrderByBatches, false: bulkload.OrderOfLocks}[c.strict]
		if got := b.accepts(group{c.next}, order); got != c.shares {
			t.Errorf("%s: %v", name, got)
		}
		if got := b.accepts(group{c.next}, bulkload.OrderInBatch); got == strings.HasPrefix(name, "too many") {
			t.Errorf("%s, with several revisions: %v", name, got)
		}
	}
}

func TestEachRevisionOfTheSourceGetsOne(t *testing.T) {
	put := func(key string, created int64) write {
		return putOf(&mvccpb.KeyValue{Key: []byte(key), CreateRevision: created}, created != 0)
	}
	groups := []group{
		{put("a", 5)}, {put("b", 5)}, {put("c", 6)}, // of a copy
		{put("a", 0), put("d", 7)}, {put("a", 0)}, {{op: client.DeleteOp([]byte("a"))}}, {put("a", 10)},
	}
	got := ""
	for _, o := range operations(groups, bulkload.OrderInBatch) {
		if o.NextRevision {
			got += " "
		}
		got += string(o.Key)
	}
	if want := " ab c ad a a a"; got != want {
		t.Errorf("the revisions have %q, want %q", got, want)
	}
}
