package sim

import (
	"cmp"
	"math/big"

	"github.com/kiloraft/kiloraft/shard"
)

// counter returns the number that a key has, and whether it has one. A key without a value has 0.
func (v version) counter() (*big.Int, bool) {
	if !v.found {
		return new(big.Int), true
	}
	return new(big.Int).SetString(v.value, 10)
}

// attachedAt returns the revision of the put that gave a value its lease.
func (v version) attachedAt() shard.Revision { return cmp.Or(v.attached, v.revision) }

// add evaluates an add within a batch. It shares no code with the product.
func (m *model) add(o *shard.BatchOp, rev shard.Revision, out *modelResult) shard.Result {
	before := m.get(string(o.Key), rev-1)
	n, isCounter := before.counter()
	if !isCounter {
		return shard.Result{AddFailed: true}
	}
	if !n.Add(n, big.NewInt(o.Delta)).IsInt64() {
		return shard.Result{AddFailed: true, Value: []byte(before.value)}
	}
	sum := version{revision: rev, found: true, value: n.String(), meta: before.meta.AfterPut(rev, before.meta.Lease)}
	if !before.found {
		sum.meta.Lease = o.Lease
	} else if sum.meta.Lease != 0 {
		sum.attached = before.attachedAt()
	}
	out.changes[string(o.Key)] = sum
	return shard.Result{Found: true, Value: []byte(sum.value), Revision: rev, KeyMeta: sum.meta}
}

// failedAdd returns the outcome of a list whose add at some place has failed.
func failedAdd(held bool, ops []shard.BatchOp, place int, res shard.Result) modelResult {
	out := modelResult{result: shard.Result{Found: held, Results: make([]shard.Result, len(ops))}}
	out.result.Results[place] = res
	return out
}
