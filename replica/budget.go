package replica

import (
	"reflect"
	"sync/atomic"

	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/shard"
)

// Invariant: whatever keeps a decoded batch counts against a bound. A put of 11 bytes takes 120 once it is decoded, so
// the encoded length alone would let a full budget take ten times its size.
//
//	a read within one shard        the read budget, until its reply
//	a write that is being checked  the write budget, until write.dropDecoded; then it keeps only the encoding
//	a batch over several shards    only the encoding while it waits, and then the window (backlog.go)
//	the part of a transaction      the bounds of its shard (Replica.admitsPart)

// budget bounds the outstanding requests of a node. A request that does not fit is refused at
// once, and does not wait.
type budget struct {
	count, bytes       atomic.Int64
	countMax, bytesMax int64
}

// take reports whether one more request of n bytes fits, and counts it if so.
func (b *budget) take(n int) bool { return b.takeWithin(n, b.bytesMax) }

// takeFor is take for a command of a replica. Long batches and those over several shards leave a quarter of the budget
// free. Small requests need that room, and so do the shares that the coordinators of these batches wait for.
func (b *budget) takeFor(r *Replica, c *shard.Command, n int) bool {
	if c.Kind == shard.KindBatch && (machine.IsLong(c) || !c.Within(r.descriptor.Load().Span)) {
		return b.takeWithin(n, b.bytesMax/4*3)
	}
	return b.take(n)
}

func (b *budget) takeWithin(n int, bytesMax int64) bool {
	if b.count.Add(1) > b.countMax {
		b.count.Add(-1)
		return false
	}
	if b.bytes.Add(int64(n)) > bytesMax {
		b.release(n)
		return false
	}
	return true
}

// isBelow reports whether at most the nth part of the budget is in use.
func (b *budget) isBelow(n int64) bool {
	return b.count.Load() <= b.countMax/n && b.bytes.Load() <= b.bytesMax/n
}

// overdraw counts a request whether or not it fits.
func (b *budget) overdraw(n int) {
	b.count.Add(1)
	b.bytes.Add(int64(n))
}

func (b *budget) release(n int) {
	b.count.Add(-1)
	b.bytes.Add(-int64(n))
}

// shrink releases some bytes of a request that goes on.
func (b *budget) shrink(n int) { b.bytes.Add(-int64(n)) }

var (
	compareBytes   = int(reflect.TypeFor[shard.Compare]().Size() + reflect.TypeFor[shard.Predicate]().Size())
	batchOpBytes   = int(reflect.TypeFor[shard.BatchOp]().Size())
	leaseIDBytes   = int(reflect.TypeFor[shard.LeaseID]().Size())
	leasedKeyBytes = int(reflect.TypeFor[shard.LeasedKey]().Size())
)

// listBytes returns the memory of a decoded command's lists. Their keys and values stay in the encoding.
func listBytes(c *shard.Command) int {
	return len(c.Compares)*compareBytes + (len(c.Then)+len(c.Else))*batchOpBytes
}

// bytes returns the memory of the lists of l, which may be nil.
func (l *putLeases) bytes() int {
	if l == nil {
		return 0
	}
	return (cap(l.then)+cap(l.otherwise))*leaseIDBytes + cap(l.keys)*leasedKeyBytes
}

// mustDecode decodes a command that was decoded when it arrived.
func mustDecode(encoded []byte, c *shard.Command) {
	if err := shard.DecodeCommand(encoded, c); err != nil {
		panic("a command that was decoded before: " + err.Error())
	}
}
