package etcdimport

// Batches are written one after the other, so the order of the source is never inverted. One batch for each revision of the source
// would be too slow to catch up. So groups share a batch, in which each has a revision of its own (bulkload.OrderInBatch).
//
// Below cluster version 16 a batch has one revision. Groups then share it unless that hides the order in which keys were
// created (bulkload.Order.NeedsNextBatch), or a put replaces the delete of its key, which would keep its old create
// revision.

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// batchBytes bounds the keys and values of a batch with more than one group.
const batchBytes = 1 << 20

// write is a put or a delete.
type write struct {
	op      client.BatchOp
	created client.KeyMeta // the source's create revision and lease, if the put creates its key; else zero
}

func putOf(kv *mvccpb.KeyValue, creates bool) write {
	w := write{op: client.PutOp(kv.Key, kv.Value)}
	w.op.Lease = client.LeaseID(kv.Lease)
	if creates {
		w.created = client.KeyMeta{CreateRevision: client.Revision(kv.CreateRevision), Lease: w.op.Lease}
	}
	return w
}

func (w write) creates() bool { return w.created.CreateRevision != 0 }

// group is writes that should be atomic.
type group []write

// batch is groups that wait to be written. The zero batch is empty.
type batch struct {
	groups        []group
	writes, bytes int
	deleted       map[string]bool
	created       []client.KeyMeta
}

// accepts reports whether a group may share the batch.
func (b *batch) accepts(g group, order bulkload.Order) bool {
	size := b.bytes
	for _, w := range g {
		size += len(w.op.Key) + len(w.op.Value)
		// etcd names a waiter by its lease, so the waiters of one lock have different leases.
		mustFollow := w.creates() && order.NeedsNextBatch(b.created, w.created, false)
		if mustFollow || (order != bulkload.OrderInBatch && b.deleted[string(w.op.Key)]) {
			return false
		}
	}
	return b.writes+len(g) <= shard.BatchOpsMax && size <= batchBytes
}

// overlaps reports whether the batch writes a key of a group.
func (b *batch) overlaps(g group) bool {
	return slices.ContainsFunc(slices.Concat(b.groups...), func(waiting write) bool {
		return slices.ContainsFunc(g, func(w write) bool { return bytes.Equal(w.op.Key, waiting.op.Key) })
	})
}

func (b *batch) add(g group) {
	if b.groups == nil {
		b.deleted = map[string]bool{}
	}
	b.groups, b.writes = append(b.groups, g), b.writes+len(g)
	for _, w := range g {
		b.bytes += len(w.op.Key) + len(w.op.Value)
		switch {
		case w.op.Kind == shard.KindDelete:
			b.deleted[string(w.op.Key)] = true
		case w.creates():
			b.created = append(b.created, w.created)
		}
	}
}

// add adds a group to the batch. It writes the batch first if that is necessary.
func (m *importer) add(ctx context.Context, g group) error {
	for _, w := range g {
		if err := m.leases.need(ctx, int64(w.op.Lease)); err != nil {
			return err
		}
	}
	if !m.batch.accepts(g, m.order) {
		if err := m.flush(ctx); err != nil {
			return err
		}
	}
	m.batch.add(g)
	return nil
}

func (m *importer) flush(ctx context.Context) error {
	groups := m.batch.groups
	m.batch = batch{}
	return m.write(ctx, groups)
}

// write writes groups as one batch. If the target refuses that for its operations, bytes or shards, it writes two halves. A group
// is divided last.
func (m *importer) write(ctx context.Context, groups []group) error {
	ops := operations(groups, m.order)
	if len(ops) == 0 {
		return nil
	}
	err := m.commit(ctx, ops)
	if errors.Is(err, client.ErrLeaseNotFound) {
		return ErrLeaseLost
	}
	if _, refused := errors.AsType[*client.InvalidError](err); !refused || len(ops) == 1 {
		return err
	}
	if g := groups[0]; len(groups) == 1 {
		groups = []group{g[:len(g)/2], g[len(g)/2:]}
	}
	if err := m.write(ctx, groups[:len(groups)/2]); err != nil {
		return err
	}
	return m.write(ctx, groups[len(groups)/2:])
}

// commit writes a batch, also across an outage of the target. All attempts are one operation, so none takes effect
// twice, or after the next batch.
func (m *importer) commit(ctx context.Context, ops []client.BatchOp) error {
	var op client.Operation
	return m.Target.Repeat(ctx, func(ctx context.Context) (err error) {
		if op == (client.Operation{}) {
			if op, err = m.Target.Client.NewOperation(ctx); err != nil {
				return err
			}
		}
		_, err = m.Target.Client.Batch(ctx, client.BatchRequest{Then: ops}, client.WithOperation(op))
		return err
	})
}

// operations returns the writes of groups as those of one batch. The keys of a copy are a group each. Those that the
// source has created at one revision share one here, too.
func operations(groups []group, order bulkload.Order) (ops []client.BatchOp) {
	if order != bulkload.OrderInBatch {
		return lastOps(groups)
	}
	var created client.Revision // by the write before
	for _, g := range groups {
		for i, w := range g {
			w.op.NextRevision = i == 0 && (!w.creates() || w.created.CreateRevision != created)
			ops, created = append(ops, w.op), w.created.CreateRevision
		}
	}
	return ops
}

// lastOps returns the last operation on each key.
func lastOps(groups []group) (ops []client.BatchOp) {
	index := map[string]int{}
	for _, w := range slices.Concat(groups...) {
		if i, ok := index[string(w.op.Key)]; ok {
			ops[i] = w.op
		} else {
			index[string(w.op.Key)], ops = len(ops), append(ops, w.op)
		}
	}
	return ops
}
