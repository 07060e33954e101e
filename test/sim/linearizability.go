package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/kiloraft/kiloraft/shard"
)

// register is the state of one key: its newest version.
type register struct {
	found bool
	value string
	rev   shard.Revision
}

// checkKey checks with porcupine that the operations on one key are linearizable.
func checkKey(key string, ops []*Op, revs map[keyValue]shard.Revision, timeout time.Duration) error {
	var history []porcupine.Operation
	for _, o := range ops {
		if o.Outcome == refused || (o.Kind == shard.KindGet || o.Kind == shard.KindBatch) && o.Outcome != done {
			continue
		}
		rev, ret := o.Revision, o.Return
		if o.Outcome != done {
			ret = never
			if o.Kind == shard.KindPut && rev == 0 {
				r, read := revs[keyValue{o.Key, o.Value}]
				if !read {
					continue // no client read the value, so the put can be the last
				}
				rev = r
			}
		}
		history = append(history, porcupine.Operation{ClientId: o.Client, Input: o, Output: opRevisions{own: rev}, Call: o.Call, Return: ret})
	}
	history = withoutImpliedReads(history)
	if err := narrowIntervals(history); err != nil {
		return fmt.Errorf("the history of key %q is not linearizable: %w%s", key, err, formatOps(ops))
	}
	switch res := porcupine.CheckOperationsTimeout(registerModel, history, timeout); res {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return fmt.Errorf("the history of key %q is not linearizable (%w):%s", key, ErrUnknown, formatOps(ops))
	default:
		return fmt.Errorf("the history of key %q is not linearizable (%s):%s", key, res, formatOps(ops))
	}
}

// ErrUnknown says that the search for a linearization has run out of time.
var ErrUnknown = errors.New(string(porcupine.Unknown))

// registerModel is porcupine's model of one key. It includes revisions: writes take effect in the
// order of their revisions, and a read returns the revision with its value.
var registerModel = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, output any) (bool, any) {
		s, o, out := state.(register), input.(*Op), output.(opRevisions)
		for i := range o.Compares {
			if compareHolds(&o.Compares[i], version{revision: s.rev, found: s.found, value: s.value}) == o.CompareFailed {
				return false, s
			}
		}
		if o.Kind == shard.KindBatch {
			return true, s
		}
		if o.Kind == shard.KindGet {
			return s.found == o.Found && s.value == o.Value && (!o.Found || s.rev == out.own), s
		}
		if out.own != 0 && out.replaced != s.rev {
			return false, s
		}
		return true, register{found: o.Kind == shard.KindPut, value: o.Value, rev: max(out.own, s.rev)}
	},
}

// opRevisions is what porcupine's model knows about an operation, in addition to the Op.
type opRevisions struct {
	own      shard.Revision // 0: unknown, or nothing was found
	replaced shard.Revision // revision that a write replaces; 0: it is the first one
}

// withoutImpliedReads keeps two reads of each version: the one that returned first, and the one that was called last.
//
// A key holds a version during one interval. If the two reads fit, the interval has begun before any read of the version
// returned, and ends after every one was called. So the other reads fit too, and the result does not change. With 20
// overlapping reads, the search would otherwise try a million subsets before it reconsiders an earlier choice.
func withoutImpliedReads(history []porcupine.Operation) []porcupine.Operation {
	type ends struct{ firstReturn, lastCall porcupine.Operation }
	versionOf := func(o *porcupine.Operation) (v register, isRead bool) {
		op := o.Input.(*Op)
		return register{value: op.Value, rev: revisionOf(o)}, op.Kind == shard.KindGet && op.Found && len(op.Compares) == 0
	}
	needed := map[register]*ends{}
	for _, o := range history {
		switch v, isRead := versionOf(&o); {
		case !isRead:
		case needed[v] == nil:
			needed[v] = &ends{o, o}
		default:
			if o.Return < needed[v].firstReturn.Return {
				needed[v].firstReturn = o
			}
			if o.Call > needed[v].lastCall.Call {
				needed[v].lastCall = o
			}
		}
	}
	return slices.DeleteFunc(history, func(o porcupine.Operation) bool {
		v, isRead := versionOf(&o)
		return isRead && o.Input != needed[v].firstReturn.Input && o.Input != needed[v].lastCall.Input
	})
}

// narrowIntervals shortens the interval in which each operation on a key can have taken effect,
// and records for each write which revision it replaces.
//
// porcupine may order two operations either way if their intervals overlap. After a process was
// paused, dozens of operations overlap, and the search would try all their subsets. But revisions
// order them: a write took effect after the call of every operation that saw a lower revision,
// and before the return of every operation that saw a higher one. Every linearization obeys that,
// so the result does not change.
//
// narrowIntervals returns an error if no interval is left for an operation. Deletes with an
// unknown revision and reads that found nothing keep their interval. Times are scaled, so all
// writes of a key fit between two events.
func narrowIntervals(history []porcupine.Operation) error {
	for i := range history {
		history[i].Call *= timeScale
		if history[i].Return < never {
			history[i].Return *= timeScale
		}
	}
	byRev := make([]*porcupine.Operation, 0, len(history))
	for i := range history {
		if revisionOf(&history[i]) != 0 {
			byRev = append(byRev, &history[i])
		}
	}
	slices.SortStableFunc(byRev, func(a, b *porcupine.Operation) int { return cmp.Compare(revisionOf(a), revisionOf(b)) })

	// One pass in each direction. The bounds of a revision follow from those of the revisions
	// before it, which are complete by then.
	called := int64(-1)
	var before shard.Revision
	eachRevisionGroup(byRev, func(same []*porcupine.Operation) {
		write := int64(-1) // call of the write with this revision
		for _, o := range same {
			if isWrite(o) {
				o.Output = opRevisions{own: revisionOf(o), replaced: before}
				before = revisionOf(o)
				o.Call = max(o.Call, called+1) // after the reads of the previous revision: they can always go first
				write = o.Call
			}
		}
		for _, o := range same {
			o.Call = max(o.Call, called, write)
			called = max(called, o.Call)
		}
	})
	returned := int64(math.MaxInt64)
	slices.Reverse(byRev)
	eachRevisionGroup(byRev, func(same []*porcupine.Operation) {
		next := returned
		for _, o := range same {
			o.Return = min(o.Return, returned)
			next = min(next, o.Return)
		}
		for _, o := range same {
			if isWrite(o) {
				o.Return = next
			}
		}
		returned = next
	})
	for _, o := range byRev {
		if o.Call > o.Return {
			return fmt.Errorf("no interval is left in which this can have taken effect: %v", o.Input)
		}
	}
	return nil
}

const (
	// never is the return time of an operation that may take effect at any time.
	never = int64(1) << 60
	// timeScale is larger than the number of writes to a key. Scaled times stay far below never.
	timeScale = int64(1) << 20
)

func revisionOf(o *porcupine.Operation) shard.Revision { return o.Output.(opRevisions).own }

func isWrite(o *porcupine.Operation) bool {
	k := o.Input.(*Op).Kind
	return k == shard.KindPut || k == shard.KindDelete
}

// eachRevisionGroup calls f for each group of operations with the same revision.
func eachRevisionGroup(ops []*porcupine.Operation, f func([]*porcupine.Operation)) {
	for len(ops) > 0 {
		n := 1
		for n < len(ops) && revisionOf(ops[n]) == revisionOf(ops[0]) {
			n++
		}
		f(ops[:n])
		ops = ops[n:]
	}
}
