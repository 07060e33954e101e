package storage

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kiloraft/kiloraft/shard"
)

// walk leads a view's iterator through a span. It jumps over the dead spans that are known, and learns new ones
// (dead_spans.go). Its user moves the iterator:
//
//	for ok := w.first(); ok; ok = w.next(it.NextPrefix()) {
//		w.passDead(key, rev), or w.pass(key)
//	}
//
// The iterator's bounds are those of a segment, which ends at the next dead span. A look at each key could not replace
// that: Pebble passes its own deletions within one step.
//
// Invariant: the user passes each key at which the iterator stops, before it calls next.
type walk struct {
	view    *View
	at      shard.Revision // what was deleted up to this revision does not matter to the user
	reverse bool

	rest    shard.Span // the segment and what follows it
	jump    shard.Span // the dead span at which the segment ends
	hasJump bool
	arrived int // View.steps when the iterator came to the current key

	// The run of dead keys that ends at the iterator:
	edge     []byte // where it begins
	edgeKind edgeKind
	began    int // View.steps at the edge
	since    shard.Revision
}

type edgeKind byte

const (
	edgeOfWalk edgeKind = iota // a bound of the span
	edgeOfKey                  // a key that is not dead
	edgeOfDeadSpan
)

// newWalk prepares a walk. The view serves nothing else until it ends.
func (v *View) newWalk(span shard.Span, at shard.Revision, reverse bool) (walk, error) {
	return walk{view: v, rest: span, at: at, reverse: reverse}, v.prepareSpan(span)
}

// steps returns how many records the iterator has passed, also those that Pebble does not show.
func (v *View) steps() int {
	stats := v.it.Stats()
	return stats.ForwardStepCount[pebble.InternalIterCall] + stats.ReverseStepCount[pebble.InternalIterCall]
}

// bounds returns the bounds of a span in the order in which the walk meets them.
func (w *walk) bounds(s *shard.Span) (near, far *[]byte) {
	if w.reverse {
		return &s.End, &s.Start
	}
	return &s.Start, &s.End
}

// first moves the iterator to the first key, and reports whether there is one.
func (w *walk) first() bool {
	w.arrived = w.view.steps()
	near, _ := w.bounds(&w.rest)
	w.beginRun(*near, edgeOfWalk)
	return w.next(w.enterSegment())
}

// next is called with the result of a move of the iterator. If that has left the segment, next goes on to the first key of
// a later one. It reports whether the iterator is at a key.
func (w *walk) next(valid bool) bool {
	for w.arrived = w.view.steps(); !valid; w.arrived = w.view.steps() {
		if w.view.it.Error() != nil {
			return false
		}
		near, far := w.bounds(&w.rest)
		if !w.hasJump {
			w.endRun(*far, edgeOfWalk)
			return false
		}
		before, after := w.bounds(&w.jump)
		w.endRun(*before, edgeOfDeadSpan)
		w.beginRun(*after, edgeOfDeadSpan)
		*near = *after
		valid = w.enterSegment()
	}
	return true
}

// enterSegment moves the iterator to the first key before the next dead span.
func (w *walk) enterSegment() bool {
	v, segment := w.view, w.rest
	if v.dead != nil {
		w.jump, w.hasJump = w.nextDeadSpan()
	}
	if w.hasJump {
		_, end := w.bounds(&segment)
		before, _ := w.bounds(&w.jump)
		*end = *before
	}
	if bytes.Compare(segment.Start, segment.End) >= 0 {
		return false
	}
	if w.hasJump || w.edgeKind == edgeOfDeadSpan { // else it has the bounds of the whole walk
		v.it.SetBounds(spanBounds(segment))
	}
	if w.reverse {
		return v.it.Last()
	}
	return v.it.First()
}

// nextDeadSpan returns the nearest span that the walk may jump over: one of the engine's, or one of the view's own.
func (w *walk) nextDeadSpan() (span shard.Span, found bool) {
	v := w.view
	within := w.rest
	if v.ownDead != nil {
		span, found = v.ownDead.next(within, w.reverse, w.at, v.ownDead.mark())
	}
	if found { // the engine has the view's later spans, too, and a search would pass them all in vain
		_, end := w.bounds(&within)
		before, _ := w.bounds(&span)
		*end = *before
	}
	if nearer, ok := v.dead.next(within, w.reverse, w.at, v.deadMark); ok {
		return nearer, true
	}
	return span, found
}

// pass passes a key that has a value, or may have one. It may be called for several versions of the key.
func (w *walk) pass(key []byte) {
	w.endRun(key, edgeOfKey)
	w.beginRun(key, edgeOfKey)
}

// passDead passes a key with a tombstone at rev. The key counts as dead unless a newer version of it was passed.
func (w *walk) passDead(key []byte, rev shard.Revision) {
	if w.edgeKind == edgeOfKey && bytes.Equal(key, w.edge) {
		return
	}
	if w.since = max(w.since, rev); w.arrived-w.began < deadStepsMax {
		return
	}
	if !w.reverse {
		key = keyAfter(key)
	}
	w.endRun(key, edgeOfDeadSpan)
	w.beginRun(key, edgeOfDeadSpan)
}

func (w *walk) beginRun(edge []byte, kind edgeKind) {
	w.view.edge = append(w.view.edge[:0], edge...)
	w.edge, w.edgeKind, w.began, w.since = w.view.edge, kind, w.arrived, 0
}

// endRun learns the run if it is long, or if it joins two dead spans.
func (w *walk) endRun(edge []byte, kind edgeKind) {
	steps := w.arrived - w.began
	if steps < deadStepsMin && (kind != edgeOfDeadSpan || w.edgeKind != edgeOfDeadSpan) || w.view.dead == nil {
		return
	}
	start, startKind, end := w.edge, w.edgeKind, edge
	if w.reverse {
		start, startKind, end = edge, kind, w.edge
	}
	run := shard.Span{Start: keyAfter(start), End: bytes.Clone(end)}
	if startKind != edgeOfKey {
		run.Start = run.Start[:len(start)]
	}
	if bytes.Compare(run.Start, run.End) < 0 {
		w.view.learn(deadSpan{Span: run, since: w.since, steps: max(steps, 1)})
	}
}

// learn keeps a dead span for later views, and for this one.
func (v *View) learn(s deadSpan) {
	v.dead.learn(s, v.deadMark)
	if v.ownDead == nil {
		v.ownDead = new(deadSpans)
	}
	v.ownDead.learn(s, v.ownDead.mark())
}

// passVersion passes the key of the version at the iterator, and reports whether that is a tombstone.
func (w *walk) passVersion(key []byte, rev shard.Revision) (tombstone bool, err error) {
	o, err := w.view.outline(key, rev)
	if err == nil && o.tombstone {
		w.passDead(key, rev)
		return true, nil
	}
	w.pass(key)
	return false, err
}
