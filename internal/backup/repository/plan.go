package repository

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A Goal says what to restore. The zero value is the newest revision.
type Goal struct {
	Chain    ChainID        // "": the newest chain that has the revision or the time
	Revision shard.Revision // 0: none
	Time     time.Time      // zero: none. Nothing that began after it is restored.
}

// A Plan is a restorable revision with its state. It is safe for concurrent use.
type Plan struct {
	Chain    ChainID
	Revision shard.Revision
	// Time is that of the timestamp which a goal's time has chosen. Otherwise it is the first at which the revision
	// is known to have existed, or the last for the newest revision. It is zero if there is no timestamp.
	Time time.Time
	State
	// Keys and Bytes are those of the full backup that the restore begins with. Reader.Spans adds the events.
	Keys, Bytes int64
	// HighestRevision and Created are those of the whole repository.
	HighestRevision shard.Revision
	Created         time.Time
	// Notes are sentences that the user should read: what was passed over, and why.
	Notes []string

	chain      *Chain
	bases      []FullBackup // the newest is first
	stateFiles stateFiles
	stateTime  instant // no later state is restored
}

// Plan chooses the revision of a goal, and reads its state. It fails with ErrNothingRestorable, ErrOutsideWindows,
// ErrTailLost, ErrNewerFormat, ErrDamaged or an error of the location.
func (s *Survey) Plan(ctx context.Context, goal Goal) (*Plan, error) {
	if goal.Revision != 0 && !goal.Time.IsZero() {
		return nil, errors.New("a restore goes to a revision or to a time, not to both")
	}
	chains := s.Chains
	if goal.Chain != "" {
		if chains = []*Chain{s.Chain(goal.Chain)}; chains[0] == nil {
			return nil, refuse(ErrOutsideWindows, "the repository at %v has no chain %q", s.repository, goal.Chain)
		}
	}
	var windows []Window
	for _, c := range chains {
		windows = append(windows, c.Windows...)
	}
	if len(windows) == 0 {
		return nil, s.nothingRestorable(chains)
	}

	p := &Plan{HighestRevision: s.HighestRevision(), Created: s.repository.Created(), stateTime: lastInstant}
	var err error
	switch {
	case goal.Revision != 0:
		err = p.chooseRevision(ctx, s, windows, goal.Revision)
	case !goal.Time.IsZero():
		err = p.chooseTime(ctx, s, windows, goal.Time)
	default:
		err = p.chooseNewest(chains)
	}
	if err == nil {
		err = p.load(ctx)
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (s *Survey) nothingRestorable(chains []*Chain) error {
	for _, c := range slices.Backward(chains) {
		if problem := c.newestProblem(); problem != nil {
			return refuse(errors.Join(ErrNothingRestorable, problem), "nothing in the repository at %v is restorable: %v", s.repository, problem)
		}
	}
	return refuse(ErrNothingRestorable, "nothing in the repository at %v is restorable: it has no complete full backup", s.repository)
}

// newestProblem returns the Problem of the newest full backup, or nil.
func (c *Chain) newestProblem() error {
	if len(c.FullBackups) == 0 {
		return nil
	}
	return c.FullBackups[len(c.FullBackups)-1].Problem
}

// chooseNewest never passes over newer data in silence. The user has to name the revision if damage is the
// reason, and gets a note if it is a first full backup that has not ended.
func (p *Plan) chooseNewest(chains []*Chain) error {
	var lost error
	for _, c := range slices.Backward(chains) {
		if len(c.Windows) == 0 {
			if lost == nil {
				lost = c.newestProblem()
			}
			p.notef("the newer chain %s, which reaches revision %d, has no complete full backup", c.ID, c.highest)
			continue
		}
		w := c.Windows[len(c.Windows)-1]
		if lost == nil {
			lost = c.lostAfter(w)
		}
		if lost != nil {
			return refuse(errors.Join(ErrTailLost, lost), "the newest data of the backup is not restorable: %v; the newest revision that is restorable is %d%s",
				lost, w.Last, inParentheses(w.LastTime))
		}
		p.chain, p.Revision, p.Time = c, w.Last, w.LastTime
		for _, other := range chains {
			if n := len(other.Windows); n > 0 && (other.Windows[n-1].Last > w.Last || other.Windows[n-1].LastTime.After(w.LastTime)) {
				p.notef("chain %s began before chain %s, but has a higher revision or a later time: %v", other.ID, c.ID, other.Windows[n-1])
			}
		}
		return nil
	}
	return ErrNothingRestorable
}

// lostAfter returns why the chain has data above its last window, or nil if it has none.
func (c *Chain) lostAfter(w Window) error {
	if i := slices.IndexFunc(c.stretches, func(s stretch) bool { return s.after > w.Last }); i >= 0 {
		return c.gapBefore(i)
	}
	if newest := c.FullBackups[len(c.FullBackups)-1]; newest.End > w.Last {
		return newest.Problem
	}
	return nil
}

func (c *Chain) gapBefore(stretch int) *DamageError {
	return &DamageError{File: string(c.ID) + "/events", Reason: fmt.Sprintf("the events of revisions %d to %d are missing",
		c.stretches[stretch-1].upTo+1, c.stretches[stretch].after)}
}

func (p *Plan) chooseRevision(ctx context.Context, s *Survey, windows []Window, r shard.Revision) (err error) {
	for _, w := range slices.Backward(windows) {
		if w.First <= r && r <= w.Last {
			p.chain, p.Revision = s.Chain(w.Chain), r
			events, _ := p.chain.stretchAt(r)
			p.Time, err = p.chain.timeOf(ctx, events, r)
			return err
		}
	}
	return outside(fmt.Sprint("revision ", r), windows, func(w Window) bool { return r < w.First })
}

func (p *Plan) chooseTime(ctx context.Context, s *Survey, windows []Window, t time.Time) error {
	for _, w := range slices.Backward(windows) {
		c := s.Chain(w.Chain)
		events, _ := c.stretchAt(w.Last)
		found, err := c.findTime(ctx, events, t)
		if err != nil {
			return err
		}
		if found.Revision < w.First {
			continue
		}
		p.chain, p.Revision, p.Time, p.stateTime = c, found.Revision, found.Time, instantOf(t)
		if found.ambiguous {
			p.notef("the clock of the backup was set back, and showed %s more than once; this is the first time", formatTime(t))
		}
		return nil
	}
	return outside("the time "+formatTime(t), windows, func(w Window) bool { return t.Before(w.FirstTime) })
}

// outside refuses a goal, and names the windows on either side of it.
func outside(goal string, windows []Window, precedes func(Window) bool) error {
	next := slices.IndexFunc(windows, precedes)
	where := "in a gap of the backup"
	switch next {
	case 0:
		where = "before the beginning of the backup"
	case -1:
		where, next = "after the end of the backup", len(windows)
	}
	var nearest []string
	for _, w := range windows[max(next-1, 0):min(next+1, len(windows))] {
		nearest = append(nearest, w.String())
	}
	return refuse(ErrOutsideWindows, "%s is not restorable: it lies %s; the nearest that are restorable are %s", goal, where, strings.Join(nearest, ", and "))
}

// load finds the files of the chosen revision.
func (p *Plan) load(ctx context.Context) (err error) {
	c := p.chain
	p.Chain, p.bases, p.stateFiles = c.ID, c.basesOf(p.Revision), c.stateAt(p.Revision, p.stateTime)
	base := p.bases[0]
	p.Keys, p.Bytes = base.Keys, base.Bytes
	for _, f := range c.FullBackups {
		if f.Problem != nil && f.End <= p.Revision && f.name.compare(base.name) > 0 {
			p.notef("%v; an older full backup and its events are used instead", f.Problem)
		}
	}
	if p.State, err = c.readState(ctx, p.stateFiles); err != nil {
		return err
	}
	return p.checkLastWitness(ctx)
}

// checkLastWitness looks for lost state in the last events file of the revision. On an idle cluster that has only
// timestamps, so Open does not read it.
func (p *Plan) checkLastWitness(ctx context.Context) error {
	for _, entry := range slices.Backward(p.chain.events) {
		if entry.upTo <= p.Revision && entry.time <= p.stateTime {
			f, err := p.chain.readEvents(ctx, entry.eventsName)
			if err != nil && !isUnreadable(err) { // Open fails if it needs the file
				return err
			}
			return p.checkWitnessed(f)
		}
	}
	return nil
}

// checkWitnessed fails if an events file knows of state that the plan should have taken. Otherwise the loss of a
// file would bring back a user who was deleted.
func (p *Plan) checkWitnessed(f eventsFile) error {
	for _, name := range f.witnessed {
		state, ok := name.(stateName)
		if ok && state.revision <= p.Revision && state.time <= p.stateTime && state.compare(p.stateFiles[state.section]) > 0 {
			return missing(fullName(p.Chain, state))
		}
	}
	return nil
}

func (p *Plan) notef(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

// String returns the revisions and the times. Each time that it has lies in the window.
func (w Window) String() string {
	text := fmt.Sprintf("revisions %d to %d", w.First, w.Last)
	if w.FirstTime.IsZero() {
		return text
	}
	first, last := w.FirstTime.Add(time.Millisecond-1).Truncate(time.Millisecond), w.LastTime.Truncate(time.Millisecond)
	if first.After(last) {
		first, last = w.FirstTime, w.LastTime
	}
	return fmt.Sprintf("%s (%s to %s)", text, formatTime(first), formatTime(last))
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

func inParentheses(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return " (" + formatTime(t.Truncate(time.Millisecond)) + ")"
}
