package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// Outcome is what a client finally knows about an operation.
type Outcome byte

const (
	pending      Outcome = iota // has not returned, or never will
	done                        // took effect once
	refused                     // took no effect and never will; a read returned nothing
	undetermined                // a write that may have taken effect, or may still do so
)

// classify returns the outcome for the error of a client's operation. Every error that is not a
// known refusal counts as undetermined, which claims the least.
func classify(err error) Outcome {
	var gaveUp *client.GaveUpError
	switch {
	case err == nil:
		return done
	case errors.Is(err, shard.ErrUndetermined): // takes precedence over wrapped errors
		return undetermined
	case errors.Is(err, shard.ErrBusy), errors.Is(err, shard.ErrDropped), errors.Is(err, shard.ErrUnavailable),
		errors.Is(err, shard.ErrNoRevision), errors.Is(err, shard.ErrRestoring), errors.Is(err, shard.ErrSpansShards), errors.Is(err, shard.ErrRangeTooWide),
		errors.Is(err, shard.ErrCompacted), errors.Is(err, shard.ErrFutureRevision), errors.Is(err, shard.ErrLeaseNotFound),
		errors.As(err, new(*shard.InvalidError)), errors.As(err, new(*shard.DiskFullError)), errors.As(err, new(*shard.NotLeaderError)), errors.As(err, new(*shard.WrongShardError)),
		errors.Is(err, shard.ErrStandby), errors.As(err, &gaveUp) && !gaveUp.Undetermined:
		return refused
	}
	return undetermined
}

// Op is one operation on one key, as its client saw it. An allocation of revisions is an Op
// without a key. A page of a scan of the latest state becomes one get for every key that the page
// covers. A MultiOp is expanded, too.
type Op struct {
	Client        int
	Kind          shard.Kind // put, delete, get or allocate; KindBatch: only Compares
	Shard         shard.ID   // of the key
	Key           string
	Value         string // written or found; written values are unique in a run
	Found         bool   // a get found a value
	Revision      shard.Revision
	Count         shard.Revision  // of allocated revisions; 0: the newest one was asked for
	Compares      []shard.Compare // on this key, evaluated just before the operation
	CompareFailed bool            // the compares did not hold
	Call          int64           // logical times of call and return: unique, in the order of the events
	Return        int64
	Outcome       Outcome
	Time          time.Duration // simulated time of the call
}

// isQuestion reports whether the operation asked for the newest revision.
func (o *Op) isQuestion() bool { return o.Kind == shard.KindAllocate && o.Count == 0 }

func (o *Op) String() string {
	s := fmt.Sprintf("[%d,%d] client %d ", o.Call, o.Return, o.Client)
	value := trimPadding(o.Value)
	switch o.Kind {
	case shard.KindPut:
		s += fmt.Sprintf("put %q=%q", o.Key, value)
	case shard.KindDelete:
		s += fmt.Sprintf("delete %q", o.Key)
	case shard.KindAllocate:
		s += fmt.Sprintf("allocate %d", o.Count)
	case shard.KindBatch:
		s += fmt.Sprintf("compare %q failed=%v", o.Key, o.CompareFailed)
	default:
		s += fmt.Sprintf("get %q found=%v %q", o.Key, o.Found, value)
	}
	if len(o.Compares) > 0 {
		s += " if" + formatCompares(o.Compares)
	}
	return s + fmt.Sprintf(" rev=%d outcome=%d at=%v", o.Revision, o.Outcome, o.Time)
}

// trimPadding returns a value without its padding.
func trimPadding(value string) string {
	value, _, _ = strings.Cut(value, "|")
	return value
}

// History is all operations of a run, in the order of their calls.
type History struct {
	clock            int64
	ops              []*Op
	multiOps         []*MultiOp
	revisionReads    []*RevisionRead
	linearizableKeys int // keys whose operations were found linearizable
	// loggedDeletes has the revisions of all deletes that took effect, by key. It is nil if no
	// checker watched the logs.
	loggedDeletes map[string][]shard.Revision
	// loggedMultiOps, by name, and loggedPuts, by key and value, are set if the logs were
	// watched.
	loggedMultiOps map[string]*loggedWrite
	loggedPuts     map[keyValue]*loggedWrite
}

// Begin records the call of an operation.
func (h *History) Begin(o *Op) *Op {
	o.Call = h.tick()
	h.ops = append(h.ops, o)
	return o
}

// End records the return of an operation.
func (h *History) End(o *Op, outcome Outcome) {
	o.Return = h.tick()
	o.Outcome = outcome
}

// AddRead records a read at a revision that has returned.
func (h *History) AddRead(s *RevisionRead) {
	s.Return = h.tick()
	h.revisionReads = append(h.revisionReads, s)
}

// tick returns a new logical time.
func (h *History) tick() int64 {
	h.clock++
	return h.clock
}

// Check returns an error unless the history is linearizable and revisions follow real time.
// timeout bounds the search for one key.
//
// A write with an unknown outcome may take effect at any time after its call, even after the end
// of the run. A failed read says nothing.
func (h *History) Check(timeout time.Duration) error {
	if err := h.checkBatches(); err != nil {
		return err
	}
	ops := h.singleKeyOps()
	revs, err := h.observedRevisions(ops)
	if err != nil {
		return err
	}
	for _, check := range []func([]*Op) error{h.checkRefused, h.checkRevisionOrder, h.checkUniqueRevisions, h.checkRevisionReads} {
		if err := check(ops); err != nil {
			return err
		}
	}
	keys, byKey := groupByKey(ops)
	for _, key := range keys {
		if err := checkKey(key, h.resolveDeletes(key, byKey[key]), revs, timeout); err != nil {
			return err
		}
		if len(byKey[key]) > 1 { // a single operation is always linearizable
			h.linearizableKeys++
		}
	}
	return nil
}

// resolveDeletes replaces the deletes of a key with an unknown outcome by the deletes that took
// effect according to the logs. Reads cannot tell deletes apart, and each delete that may have
// happened at any time doubles the work of the search. All of them count as called when the first
// one was.
func (h *History) resolveDeletes(key string, ops []*Op) []*Op {
	if h.loggedDeletes == nil {
		return ops
	}
	revs := slices.Clone(h.loggedDeletes[key])
	var kept []*Op
	var unknown *Op // the first one
	for _, o := range ops {
		switch {
		case o.Kind != shard.KindDelete || o.Outcome == refused, o.Outcome != done && o.Revision != 0:
			kept = append(kept, o)
		case o.Outcome == done:
			kept = append(kept, o)
			revs = slices.DeleteFunc(revs, func(r shard.Revision) bool { return r == o.Revision })
		case unknown == nil:
			unknown = o
		}
	}
	if unknown == nil {
		return kept
	}
	for _, r := range revs {
		o := *unknown
		o.Revision = r
		kept = append(kept, &o)
	}
	return kept
}

// keyValue identifies a put: values are unique in a run.
type keyValue struct{ key, value string }

// observedRevisions returns the revision of every value, from acknowledgements and reads. It
// rejects two revisions of one value: that write took effect twice.
func (h *History) observedRevisions(ops []*Op) (map[keyValue]shard.Revision, error) {
	revs := make(map[keyValue]shard.Revision)
	see := func(w keyValue, rev shard.Revision, by fmt.Stringer) error {
		if r, known := revs[w]; known && r != rev {
			return fmt.Errorf("one write has two revisions, %d and another: %v", r, by)
		}
		revs[w] = rev
		return nil
	}
	for _, o := range ops {
		if o.Outcome != done || o.Kind != shard.KindPut && (o.Kind != shard.KindGet || !o.Found) {
			continue
		}
		if err := see(keyValue{o.Key, o.Value}, o.Revision, o); err != nil {
			return nil, err
		}
	}
	for _, s := range h.revisionReads {
		if !s.Found {
			continue
		}
		if err := see(keyValue{s.Key, s.Value}, s.FoundRevision, s); err != nil {
			return nil, err
		}
	}
	return revs, nil
}

// checkRefused rejects a read of a value that was refused or never written.
func (h *History) checkRefused(ops []*Op) error {
	writes := make(map[keyValue]*Op)
	for _, o := range ops {
		if o.Kind == shard.KindPut {
			writes[keyValue{o.Key, o.Value}] = o
		}
	}
	read := func(found keyValue, by fmt.Stringer) error {
		switch w := writes[found]; {
		case w == nil:
			return fmt.Errorf("a read found a value that was never written: %v", by)
		case w.Outcome == refused:
			return fmt.Errorf("a write that was refused took effect: %v, read by %v", w, by)
		}
		return nil
	}
	for _, o := range ops {
		if o.Kind == shard.KindGet && o.Outcome == done && o.Found {
			if err := read(keyValue{o.Key, o.Value}, o); err != nil {
				return err
			}
		}
	}
	for _, s := range h.revisionReads {
		if s.Found {
			if err := read(keyValue{s.Key, s.Value}, s); err != nil {
				return err
			}
		}
	}
	return nil
}

func groupByKey(ops []*Op) (keys []string, byKey map[string][]*Op) {
	byKey = make(map[string][]*Op)
	for _, o := range ops {
		if o.Kind == shard.KindAllocate {
			continue
		}
		if byKey[o.Key] == nil {
			keys = append(keys, o.Key)
		}
		byKey[o.Key] = append(byKey[o.Key], o)
	}
	return keys, byKey
}

func formatOps(ops []*Op) []byte {
	var s []byte
	for _, o := range ops {
		s = fmt.Appendf(s, "\n  %v", o)
	}
	return s
}
