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
	// History is any chain of a cluster, also one that has expired, and stands for all chains of that cluster. It is
	// itself preferred only for a revision or a time that it has. Survey.Plan ignores it, and PlanFor does not.
	History  ChainID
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
	// HighestRevision is that of the whole repository, restorable or not. HighestTime is the end of its chain.
	HighestRevision shard.Revision
	HighestTime     time.Time
	// Notes are sentences that the user should read: what was passed over, and why.
	Notes []string

	chain      *Chain
	firstChain *Chain       // of the same history that has a goal's revision, or nil
	bases      []FullBackup // the newest is first
	stateFiles stateFiles
	stateTime  instant // no later state is restored
	isInPause  bool    // the goal's time; that may be the end of a setback that a skim does not see
}

// Plan chooses the revision of a goal, and reads its state. It fails with ErrNothingRestorable, ErrOutsideWindows,
// ErrUncertainTime, ErrTailLost, ErrNewerFormat, ErrDamaged or an error of the location.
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

	p := &Plan{stateTime: lastInstant}
	p.HighestRevision, p.HighestTime = s.highestRevision()
	var err error
	switch {
	case goal.Revision != 0:
		err = p.chooseRevision(ctx, s, windows, goal.Revision)
	case !goal.Time.IsZero():
		err = p.chooseTime(ctx, s, windows, goal.Time)
	default:
		err = p.chooseNewest(ctx, chains)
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
func (p *Plan) chooseNewest(ctx context.Context, chains []*Chain) error {
	var lost error
	for _, c := range slices.Backward(chains) {
		if len(c.Windows) == 0 {
			if lost == nil {
				lost = c.lostFullBackup(ctx)
			}
			if lost != nil && !isUnreadable(lost) {
				return lost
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
		p.noteRivals(chains, w)
		return c.checkNotOvertaken(ctx, chains, w)
	}
	return ErrNothingRestorable
}

// checkNotOvertaken fails if a single backup counts as the newest only by its clock. A continuous one with higher
// revisions has gone on beside it, unless the cluster has gone back in time.
func (c *Chain) checkNotOvertaken(ctx context.Context, chains []*Chain, chosen Window) error {
	for _, other := range chains {
		n := len(other.Windows)
		if n > 0 && other.Windows[n-1].Last > chosen.Last && !c.mayBeContinuous(ctx) && other.mayBeContinuous(ctx) {
			return refuse(ErrUncertainTime, "the newest revision is not certain: the single backup in chain %s "+
				"is dated later, and has %v; the continuous one in chain %s has %v",
				c.ID, chosen, other.ID, other.Windows[n-1])
		}
	}
	return nil
}

// noteRivals tells of data that may be newer than the end of the chosen window.
func (p *Plan) noteRivals(chains []*Chain, chosen Window) {
	if p.chain.highest > chosen.Last {
		p.notef("the cluster had reached revision %d, but the events of the backup end at %d", p.chain.highest, chosen.Last)
	}
	for _, c := range chains {
		if len(c.Windows) == 0 {
			continue
		}
		if w := c.Windows[len(c.Windows)-1]; w.Last > chosen.Last || w.LastTime.After(chosen.LastTime) {
			p.notef("chain %s counts as the newest, but chain %s has a higher revision or a later time: %v", chosen.Chain, c.ID, w)
		}
	}
}

// lostFullBackup returns why a chain has no window, or nil if its first full backup has not ended.
func (c *Chain) lostFullBackup(ctx context.Context) error {
	if len(c.FullBackups) > 0 || len(c.events) == 0 {
		return c.newestProblem()
	}
	f, err := c.readEvents(ctx, slices.MaxFunc(c.events, compareEnds).eventsName)
	for _, name := range f.witnessed {
		if m, ok := name.(manifestName); ok && !c.hasExpired(m) {
			return missing(fullName(c.ID, m))
		}
	}
	return err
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
	first, last := c.stretches[stretch-1].upTo+1, c.stretches[stretch].after
	revisions := fmt.Sprintf("revisions %d to %d", first, last)
	if first == last {
		revisions = fmt.Sprint("revision ", first)
	}
	return &DamageError{File: string(c.ID) + "/events", Reason: "the events of " + revisions + " are missing"}
}

func (p *Plan) chooseRevision(ctx context.Context, s *Survey, windows []Window, r shard.Revision) (err error) {
	for _, w := range slices.Backward(windows) {
		if w.First <= r && r <= w.Last {
			p.chain, p.Revision, p.firstChain = s.Chain(w.Chain), r, s.firstChainWith(r, w.Chain)
			events, _ := p.chain.stretchAt(r)
			p.Time, err = p.chain.timeOf(ctx, events, r)
			return err
		}
	}
	return outside(fmt.Sprint("revision ", r), windows, func(w Window) bool { return r < w.First })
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
	return refuse(ErrOutsideWindows, "%s is not restorable: it lies %s; the backup has %s", goal, where, strings.Join(nearest, ", and "))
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
	if err := p.checkLastWitnesses(ctx); err != nil {
		return err
	}
	if p.State, err = c.readState(ctx, p.stateFiles); err != nil {
		return err
	}
	if p.Policy.Skipped {
		p.notef("this backup was taken without users and roles: a cluster restored from it will have none, " +
			"and authentication will be off")
	}
	return nil
}

// checkLastWitnesses looks for lost state in the last events file before the goal, and in the one after it. Open may
// need neither, and state is named by the first file that is written after it.
func (p *Plan) checkLastWitnesses(ctx context.Context) error {
	events := p.chain.events
	next := len(events)
	for next > 0 && (events[next-1].upTo > p.Revision || events[next-1].time > p.stateTime) {
		next--
	}
	for i := max(next-1, 0); i < min(next+1, len(events)); i++ {
		entry := events[i]
		f, err := p.chain.readEvents(ctx, entry.eventsName)
		if err != nil && !isUnreadable(err) { // Open fails if it needs the file
			return err
		}
		if i < next && entry.time != 0 {
			p.takeStateDatedAhead(f)
		}
		if err := p.checkWitnessed(f); err != nil {
			return err
		}
	}
	return nil
}

// takeStateDatedAhead takes the state that a file from before the goal knows, although it is dated well after the goal.
// Within one revision only times order the state, so they stay ahead when the clock is corrected.
func (p *Plan) takeStateDatedAhead(f eventsFile) {
	for _, name := range f.witnessed {
		state, ok := name.(stateName)
		if ok && state.revision == p.Revision && time.Duration(state.time-p.stateTime) > pauseMax {
			p.stateFiles[state.section] = state
		}
	}
}

// checkWitnessed fails if an events file knows of state that the plan should have taken. Otherwise the loss of a
// file would bring back a user who was deleted.
func (p *Plan) checkWitnessed(f eventsFile) error {
	for _, name := range f.witnessed {
		state, ok := name.(stateName)
		if ok && state.isUpTo(p.Revision, p.stateTime) && state.compare(p.stateFiles[state.section]) > 0 &&
			!p.chain.hasExpired(state) {
			return missing(fullName(p.Chain, state))
		}
	}
	return nil
}

// EventBytes returns the size of the files of events that the restore reads, about.
func (p *Plan) EventBytes() int64 { return p.chain.EventBytesAfter(p.bases[0].Start) }

func (p *Plan) notef(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

// String returns the revisions and the times. Each time that it has lies in the window.
func (w Window) String() string {
	if w.isSkimmed {
		return fmt.Sprintf("revisions up to %d%s", w.Last, inParentheses(w.LastTime))
	}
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
	return " (" + formatMillis(t) + ")"
}
