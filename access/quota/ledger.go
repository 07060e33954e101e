package quota

import (
	"bytes"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/shard"
)

// Ledger sums tallies up for each prefix with a quota. The zero value has no quotas. It is not safe for concurrent use.
type Ledger struct {
	askedAt  time.Duration // of the last tallies
	accounts []account     // in order of prefix
	borders  [][]byte      // of all accounts, in order
}

// Balance is the use of a prefix by its last counts.
type Balance struct {
	Limit limits.Limit
	Known bool // false: it was never counted, and the fields below are zero
	Use   Use
	Exact bool          // all pieces were reported, and none has changed since its count
	AsOf  time.Duration // when the oldest count of a changed piece began, or when the tallies were asked for
}

type account struct {
	Balance
	span        shard.Span
	verdict     verdict
	urgent      bool
	urgentSince time.Duration
	missing     bool // a key is in no count
	reserve     reserve
}

type verdict int

const (
	undecided verdict = iota
	free
	full
)

// SetLimits replaces the quotas. A prefix that keeps a quota keeps its balance, and is judged by the next tallies.
func (l *Ledger) SetLimits(set *limits.Set) {
	before := make(map[string]Balance, len(l.accounts))
	for i := range l.accounts {
		before[l.accounts[i].Limit.Prefix] = l.accounts[i].Balance
	}
	l.accounts, l.borders = nil, nil
	for _, limit := range set.Prefixes() {
		if !limit.HasQuota() {
			continue
		}
		a := account{Balance: before[limit.Prefix], span: limit.Span()}
		a.Limit = limit
		l.accounts, l.borders = append(l.accounts, a), append(l.borders, a.span.Start, a.span.End)
	}
	slices.SortFunc(l.borders, bytes.Compare)
	l.borders = slices.CompactFunc(l.borders, bytes.Equal)
}

// Segments returns the spans that leaders are to report on: disjoint, in order, and fewer than two for each quota.
func (l *Ledger) Segments() (segments []Segment) {
	type nesting struct{ all, urgent int }
	changes := make([]nesting, len(l.borders)) // of the number of prefixes around a key, at each border
	for i := range l.accounts {
		a := &l.accounts[i]
		start, _ := slices.BinarySearchFunc(l.borders, a.span.Start, bytes.Compare)
		end, _ := slices.BinarySearchFunc(l.borders, a.span.End, bytes.Compare)
		changes[start].all++
		changes[end].all--
		if a.urgent {
			changes[start].urgent++
			changes[end].urgent--
		}
	}
	var depth nesting
	for i, c := range changes {
		if depth = (nesting{depth.all + c.all, depth.urgent + c.urgent}); depth.all > 0 {
			segments = append(segments, Segment{Span: shard.Span{Start: l.borders[i], End: l.borders[i+1]}, Urgent: depth.urgent > 0})
		}
	}
	return segments
}

// Need says how soon a ledger needs the next tallies. Later constants are more pressing.
type Need int

const (
	NeedNothing Need = iota // all balances are exact, so nothing changes before the next write
	NeedLater               // a piece is missing, or has changed in a prefix that is below its quotas
	NeedSoon                // a count is due on which a verdict depends
	NeedNow                 // a prefix has become urgent, and its leaders do not know that
)

// Update judges all prefixes by the tallies of one poll, which began at askedAt. It reorders and overwrites tallies.
func (l *Ledger) Update(askedAt time.Duration, tallies []Tally) (need Need) {
	l.askedAt, tallies = askedAt, disjoint(tallies)
	for i := range l.accounts {
		a := &l.accounts[i]
		need = max(need, a.update(askedAt, overlapping(tallies, a.span, func(t *Tally) shard.Span { return t.Span })))
	}
	return need
}

// sum is the sum of the tallies of one prefix.
type sum struct {
	counted, written Use
	current          Use           // the part of counted that may decide
	outdated         bool          // a count is not in current
	missing          bool          // a key is in no count
	uncounted        bool          // a leader has reported a piece without a count
	age              time.Duration // of the oldest count of a changed piece
}

func (a *account) sum(askedAt time.Duration, tallies []Tally) (s sum) {
	next := a.span.Start
	for i := range tallies {
		t := &tallies[i]
		s.uncounted = s.uncounted || !t.Counted
		if !t.Counted || !a.span.Covers(t.Span) { // the latter was asked for under other limits
			continue
		}
		s.missing, next = s.missing || !bytes.Equal(t.Span.Start, next), t.Span.End
		s.counted, s.written = s.counted.plus(t.Count), s.written.plus(t.Written)
		if t.Changed() {
			s.age = max(s.age, t.Age)
		}
		// The leader took the age after askedAt, so the count began no earlier than askedAt-Age.
		if !t.Changed() || a.urgent && askedAt-t.Age >= a.urgentSince {
			s.current = s.current.plus(t.Count)
		} else {
			s.outdated = true
		}
	}
	s.missing = s.missing || !bytes.Equal(next, a.span.End)
	return s
}

func (a *account) update(askedAt time.Duration, tallies []Tally) Need {
	s := a.sum(askedAt, tallies)
	upperBound := s.counted.plus(s.written)
	wasUrgent := a.urgent
	if a.urgent = upperBound.Reaches(a.Limit); a.urgent && !wasUrgent {
		a.urgentSince = askedAt
	}
	switch {
	case s.current.Reaches(a.Limit):
		a.verdict = full
	case !s.missing && (!a.urgent || !s.outdated):
		a.verdict = free
	default:
		a.verdict = undecided
	}
	a.missing = s.missing
	changed := s.written != Use{}
	if a.Exact = !s.missing && !changed; !s.missing || a.verdict == full {
		a.Known, a.Use, a.AsOf = true, s.counted, askedAt-s.age
	}
	switch {
	case a.Exact:
		return NeedNothing
	case a.urgent && changed && !wasUrgent:
		return NeedNow
	case a.urgent && changed || s.uncounted:
		return NeedSoon
	}
	return NeedLater
}

// Decide returns the full prefixes, in order, and whether they differ from the recorded ones. A prefix without a verdict stays as it
// is recorded.
func (l *Ledger) Decide(recorded []Full) (next []Full, changed bool) {
	for i := range l.accounts {
		a := &l.accounts[i]
		old, wasFull := FindFull(recorded, a.Limit)
		switch {
		case a.verdict == full && !wasFull:
			next = append(next, l.entry(a, Full{}))
		case a.verdict == full:
			f := l.entry(a, old)
			if !a.Exact && f.Ceiling == old.Ceiling && f.growthMax(a.Limit) == old.growthMax(a.Limit) {
				f = old // a use that still changes is not worth a write
			}
			next = append(next, f)
		case a.verdict != free && wasFull:
			next = append(next, old)
		}
	}
	return next, !slices.Equal(next, recorded)
}

// entry returns what is to be recorded of a full prefix. old is zero if it was not full.
func (l *Ledger) entry(a *account, old Full) Full {
	f := Full{Prefix: a.Limit.Prefix, Use: a.Use}
	if a.missing { // else each split would give the prefix another reserve
		f.Use.Bytes = max(f.Use.Bytes, old.Use.Bytes)
	}
	if !old.Use.reachesBytes(a.Limit) {
		old.Ceiling = 0 // of a lower quota
	}
	if f.Use.reachesBytes(a.Limit) {
		f.Ceiling = a.reserve.nextCeiling(&a.Balance, old.Ceiling, l.askedAt)
	}
	return f
}

// Balances returns those of all quotas, in order of prefix.
func (l *Ledger) Balances() []Balance {
	balances := make([]Balance, len(l.accounts))
	for i := range l.accounts {
		balances[i] = l.accounts[i].Balance
	}
	return balances
}
