package etcdapi

import (
	"bytes"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// compareAll reports whether all compares hold, and adds guards for that outcome.
func (t *txn) compareAll(ctx context.Context, compares []*pb.Compare) (bool, error) {
	first := len(t.guards)
	for _, c := range compares {
		own := len(t.guards)
		if held, err := t.compare(ctx, spanOf(c.Key, c.RangeEnd), predicateOf(c)); err != nil || !held {
			t.guards = slices.Delete(t.guards, first, own) // this compare alone decides
			return false, err
		}
	}
	return true, nil
}

// compare reports whether p holds for all keys of a span, and adds a guard for that outcome. A span without values counts as one
// missing key.
func (t *txn) compare(ctx context.Context, keys keySpan, p client.Predicate) (bool, error) {
	switch keys.kind {
	case noKeys:
		return p.Holds(shard.Row{}), nil
	case manyKeys:
		return t.compareRange(ctx, keys, p)
	}
	kv, err := t.view.get(ctx, keys.start)
	held := p.Holds(shard.Row(kv))
	if !held {
		p.Accepts ^= shard.AnyOrder
	}
	t.guard(keys.start, client.If(p))
	return held, err
}

var errCounterexample = errors.New("a key fails the compare")

func (t *txn) compareRange(ctx context.Context, keys keySpan, p client.Predicate) (bool, error) {
	held := p.Holds(shard.Row{})
	_, err := t.view.scan(ctx, kvScan{keys: keys, keysOnly: p.Field != shard.FieldValue}, func(rows []client.KeyValue, _ bool) error {
		for _, kv := range rows {
			if held = p.Holds(shard.Row(kv)); !held {
				// The compare fails as long as this key exists and fails it.
				p.Accepts = shard.AnyOrder &^ p.Accepts &^ shard.Missing
				t.guard(bytes.Clone(kv.Key), client.If(p))
				return errCounterexample
			}
		}
		return nil
	})
	if errors.Is(err, errCounterexample) {
		return false, nil
	}
	t.guards = append(t.guards, client.Unchanged(keys.start, keys.end, t.view.at))
	return held, err
}

// predicateOf converts a compare. As in etcd, an unknown operator holds, and an unknown target is equal to every operand.
func predicateOf(c *pb.Compare) client.Predicate {
	p := client.Predicate{Accepts: shard.Less | shard.Equal | shard.Greater}
	switch c.Result {
	case pb.Compare_EQUAL:
		p.Accepts = shard.Equal
	case pb.Compare_NOT_EQUAL:
		p.Accepts = shard.Less | shard.Greater
	case pb.Compare_LESS:
		p.Accepts = shard.Less
	case pb.Compare_GREATER:
		p.Accepts = shard.Greater
	}
	switch c.Target {
	case pb.Compare_VALUE:
		p.Field, p.Value = shard.FieldValue, c.GetValue()
		return p // a missing key fails
	case pb.Compare_VERSION:
		p.Field, p.Number = shard.FieldVersion, c.GetVersion()
	case pb.Compare_CREATE:
		p.Field, p.Number = shard.FieldCreateRevision, c.GetCreateRevision()
	case pb.Compare_MOD:
		p.Field, p.Number = shard.FieldRevision, c.GetModRevision()
	case pb.Compare_LEASE:
		p.Field, p.Number = shard.FieldLease, c.GetLease()
	default:
		if p.Accepts&shard.Equal == 0 {
			return client.Predicate{Field: shard.FieldVersion}
		}
		return client.Predicate{Field: shard.FieldVersion, Accepts: shard.AnyOrder}
	}
	if p.Accepts&shard.OrderOf(0, p.Number) != 0 { // the numbers of a missing key are 0
		p.Accepts |= shard.Missing
	}
	return p
}
