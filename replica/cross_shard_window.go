package replica

import (
	"time"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// crossShardBurst is the cost of the batches over several shards that a node begins before any has completed.
	crossShardBurst = 4096
	// crossShardKeyBytes is about the memory for each key of a batch that has begun: its operation in the batch, in a
	// share and in a part, and its result in the answers and in their merge.
	crossShardKeyBytes = 1 << 10
)

func (s *Store) newCrossShardWindow() *overload.Window {
	return overload.NewWindow(overload.WindowConfig{
		Monitor: s.cfg.Overload,
		After:   func(d time.Duration, f func()) { s.cfg.Env.AfterFunc(d, s.timerQueue, f) },
		Burst:   func() int { return overDistance(crossShardBurst, s.cfg.RoundTrip) },
		// The batches that have begun get as much memory as the writes that wait.
		LimitMax: max(int(s.cfg.WriteBytesMax/crossShardKeyBytes), crossShardBurst),
	})
}

// crossShardBatch is a batch over several shards on its coordinator. It waits there before it begins, because its
// shares cannot wait in the other shards: these do not know the caller, and a prepared share blocks keys.
type crossShardBatch struct {
	store  *Store
	stream *Stream
	id     uint64
	// decoded has no compares and operations during the wait, nor after a refusal. They come back from encoded.
	encoded []byte
	decoded *shard.Command
	// Either run or refuse is called, and leads to one call of leave.
	run, refuse func()

	ticket             overload.Ticket
	admitted           bool
	arrivedAt, beganAt time.Duration
}

// enter runs the batch as soon as the store's window has room for it.
func (b *crossShardBatch) enter(cost int) {
	s := b.store
	b.ticket, b.arrivedAt = overload.Ticket{Caller: s.callerOf(b.stream), Cost: cost}, s.slow.now()
	b.admitted, _ = s.crossShard.Enter(b.ticket)
	if b.admitted {
		b.beganAt = b.arrivedAt
		b.run()
		return
	}
	b.ticket.Waited = true
	b.decoded.Compares, b.decoded.Then, b.decoded.Else = nil, nil, nil
	s.crossShard.Wait(b.ticket, b)
}

// Abandoned implements overload.Waiter.
func (b *crossShardBatch) Abandoned() (at time.Duration, ok bool) { return b.stream.abandoned(b.id) }

// Begin implements overload.Waiter.
func (b *crossShardBatch) Begin(admitted bool) {
	s := b.store
	b.admitted, b.beganAt = admitted, s.slow.now()
	if admitted {
		s.transactions.queue.Submit(func() {
			mustDecode(b.encoded, b.decoded)
			b.run()
		})
		return
	}
	s.cfg.Overload.Dropped.Add(1)
	s.transactions.queue.Submit(b.refuse)
}

// leave is called before the reply. It passes congestion in any of the batch's shards on to the caller.
func (b *crossShardBatch) leave(err error) {
	s := b.store
	if b.beganAt-b.arrivedAt >= overload.LongWait && s.cfg.Overload.WasCongested(overload.SlowRequest) {
		b.stream.reportCongestion()
	}
	if b.admitted {
		target := overload.SlowRequest + s.cfg.RoundTrip.Times(6) + s.cfg.Overload.Syncs(6)
		s.crossShard.Leave(b.ticket,
			overload.Outcome{Took: s.slow.now() - b.beganAt, Target: target, MayHaveHung: err != nil})
	}
}
