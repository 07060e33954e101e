package replica

import (
	"bytes"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// guard is what the leader keeps of a guarded write (shard.Command.GuardedKey), the usual write of Kubernetes.
//
// The simple case is that every replica evaluates the batch when it applies it. That costs three reads of the key. And a
// compare that fails takes a revision and an entry, which it does not in etcd. So the leader evaluates the compares, on what
// it knows of the key (previous.go):
//
//	before the allocation   they fail: the write leaves the allocation, and is answered as a read at the newest revision
//	                        they hold, but an earlier write of the allocation has the key: it waits for the next one
//	after the allocation    they hold: the log gets a plain put or delete, with the batch's operation ID
//
// Invariant: a plain write takes effect only if the compares hold on the state before it. They held on the key's previous value,
// and by the invariant of previousReader that is the value which the write replaces. So a later attempt, which has the retry mark
// and goes through the log as a batch, finds the version and evaluates to the same result.
//
// The first evaluation decides nothing. The read (screen.go) evaluates the compares again, and lets the write go on if
// they hold there.
// Wherever the leader does not know the key, the batch enters the log as it is. So it does while an earlier allocation is
// in flight; if that has the key, the write waits for its outcome first (flights.go).
type guard struct {
	compares        []shard.Compare // nil: the write is not guarded
	then, otherwise []shard.BatchOp
	startRevision   shard.Revision

	holds     bool // on write.previous
	plain     bool // the last proposal is the plain write
	postponed int  // times that the write has left an allocation
}

// postponementsMax bounds how often a guarded write leaves an allocation. Then the log decides, so that a key which others keep
// changing starves nobody.
const postponementsMax = 3

// setGuard notes the compares of a guarded write. An attempt with the retry mark has to look for earlier attempts first, and may
// have to leave a marker. Only the state machine does that.
func (w *write) setGuard(c *shard.Command) {
	if c.Retry {
		return
	}
	if key := c.GuardedKey(); key != nil {
		w.key, w.guard = key, guard{compares: c.Compares, then: c.Then, otherwise: c.Else, startRevision: c.StartRevision}
	}
}

func (w *write) isGuarded() bool { return w.guard.compares != nil }

func (g *guard) needsValue() bool {
	return slices.ContainsFunc(g.compares, func(x shard.Compare) bool { return x.NeedsValue() })
}

func (g *guard) evaluate(previous shard.Row) {
	g.holds = !slices.ContainsFunc(g.compares, func(x shard.Compare) bool { return !x.Holds(previous) })
}

// readGuarded reads the keys of batch before the allocation, if it has a guarded write.
func (a *revisionAllocator) readGuarded() {
	if a.overlaps {
		a.postponeBehindFlights()
	}
	if !slices.ContainsFunc(a.batch, (*write).isGuarded) {
		a.advance()
		return
	}
	// All writes of an allocation are concurrent. The leader knows nothing of a key behind a write that may write any.
	slices.SortStableFunc(a.batch, func(x, y *write) int { return min(len(y.key), 1) - min(len(x.key), 1) })
	a.readPrevious()
}

// screen takes the guarded writes that would fail out of batch. byKey is empty if none is guarded.
func (a *revisionAllocator) screen() {
	var failing, behind []*write
	var written []byte // the key of the last write that stays
	for _, w := range a.byKey {
		switch {
		case !w.isGuarded() || !w.previous.known || w.guard.postponed >= postponementsMax:
			written = w.key
		case !w.guard.holds:
			failing, w.state = append(failing, w), writeReading
		case bytes.Equal(w.key, written):
			behind, w.state = append(behind, w), writePostponed
		default:
			written = w.key
		}
	}
	if len(failing)+len(behind) > 0 {
		a.batch = slices.DeleteFunc(a.batch, func(w *write) bool { return w.state != writeWaiting })
	}
	for _, w := range behind {
		w.guard.postponed++
		a.add(w)
	}
	for _, w := range failing {
		w.guard.postponed++
		w.answerAsRead(w.guard.compares, w.guard.otherwise, w.enter)
	}
	a.advance()
}

// appendPlain appends the plain write of a guarded one to header, up to its value.
func (w *write) appendPlain(header []byte) (head, value []byte) {
	o := &w.guard.then[0]
	c := shard.Command{Kind: o.Kind, Op: w.op, StartRevision: w.guard.startRevision, Key: o.Key, Lease: o.Lease}
	return shard.AppendCommand(header, &c), o.Value // the value ends the encoding of a put
}

// heldResult returns the result of a guarded write that has entered the log as a plain one.
func heldResult(revision shard.Revision) shard.Result {
	return shard.Result{Revision: revision, Found: true, Results: []shard.Result{{Revision: revision}}}
}
