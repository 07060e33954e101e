package etcdimport

// Package test/etcd/migration runs whole imports against etcd itself.

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/client"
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
		"updates":             {first: group{create("a", 1)}, next: update("a", 2), strict: true, shares: true},
		"created again":       {first: group{{op: client.DeleteOp([]byte("a"))}}, next: create("a", 0)},
		"too many operations": {first: make(group, shard.BatchOpsMax), next: create("a", 0)},
		"too many bytes":      {first: group{{op: client.PutOp(nil, make([]byte, batchBytes))}}, next: create("a", 0)},
	} {
		var b batch
		b.add(c.first)
		if got := b.accepts(group{c.next}, !c.strict); got != c.shares {
			t.Errorf("%s: %v", name, got)
		}
	}
}
