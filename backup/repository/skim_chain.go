package repository

// How one chain is skimmed. skim.go has the idea.

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/shard"
)

// filesAroundGoal is how many events files are listed on each side of a goal. They have its timestamps, and may show a
// setback of the clock that an earlier release has not marked.
const filesAroundGoal = 300

// A skim says what the listing of a chain leaves out. It is zero if that is nothing.
type skim struct {
	isSkimmed     bool
	assumesEvents bool           // those before the listed ones are taken to be whole
	stateFrom     shard.Revision // the state of lower revisions may be left out
	witnessedFull manifestName   // earlier full backups are left out
}

// skimChain returns a chain around a goal, or around its end if it lacks the goal. It may have no files.
func (r *Repository) skimChain(ctx context.Context, id ChainID, goal Goal) (*Chain, error) {
	c := newChain(r, id)
	end, isWhole, err := c.tail(ctx, "events/", Goal{}.side)
	if err != nil {
		return nil, err
	}
	c.addAll(end)
	if isWhole {
		return c, c.listRest(ctx, "events0") // "0" follows "/"
	}
	c.skim, c.lastActive = skim{isSkimmed: true, assumesEvents: true}, lastTimed(c.events).time
	if err := c.listAround(ctx, goal); err != nil {
		return nil, err
	}
	if err := c.analyze(ctx); err != nil {
		return nil, err
	}
	hasLostFull := c.witnessedFull != manifestName{} && len(c.usable()) == 0
	if hasLostFull || (!goal.Time.IsZero() && c.wasSetBackOver(goal.Time)) {
		c = newChain(r, id)
		return c, c.listRest(ctx, "")
	}
	return c, nil
}

// side is negative for an events file that a restore of the goal may need, and positive for a later one.
func (g Goal) side(name fileName) int {
	n, isEvents := name.(eventsName)
	switch {
	case !isEvents, !g.Time.IsZero() && n.time == 0:
		return 0
	case g.Revision != 0 && n.after >= g.Revision && n.upTo > g.Revision, !g.Time.IsZero() && n.time > instantOf(g.Time):
		return 1
	}
	return -1
}

// goesBeyond reports whether the listed events may go on after a goal.
func (c *Chain) goesBeyond(goal Goal) bool {
	return (!goal.Time.IsZero() && c.lastActive == 0) ||
		slices.ContainsFunc(c.events, func(e eventsEntry) bool { return goal.side(e.eventsName) > 0 })
}

// listRest lists all files of the chain after a name, and analyzes it.
func (c *Chain) listRest(ctx context.Context, after string) error {
	files, err := c.list(ctx, "", after, func(fileName) bool { return false })
	if err != nil {
		return err
	}
	c.addAll(files)
	return c.analyze(ctx)
}

// listAround lists the files around a goal. The chain has its last events files.
func (c *Chain) listAround(ctx context.Context, goal Goal) error {
	witness, upTo := c.events[len(c.events)-1].eventsName, shard.MaxRevision
	if c.goesBeyond(goal) {
		before, _, err := c.tail(ctx, "events/", goal.side)
		if err != nil {
			return err
		}
		if len(before) == 0 {
			return c.listAround(ctx, Goal{})
		}
		beyond := 0
		first := before[max(len(before)-filesAroundGoal, 0)].name
		files, err := c.list(ctx, "events/", justBefore(first), func(n fileName) bool {
			beyond += max(goal.side(n), 0)
			return beyond > filesAroundGoal
		})
		if err != nil {
			return err
		}
		c.events = nil
		c.addAll(files)
		witness = before[len(before)-1].name.(eventsName)
		upTo = max(witness.upTo, lastTimed(c.events).upTo)
	}
	stateTime := lastInstant
	switch c.stateFrom = witness.upTo; {
	case goal.Revision != 0:
		c.stateFrom = min(goal.Revision, witness.upTo)
	case !goal.Time.IsZero():
		c.stateFrom, stateTime = witness.after, instantOf(goal.Time)
	}
	return c.listFromWitness(ctx, witness, stateTime, upTo)
}

// listFromWitness lists all but the events, from what an events file names up to a revision. Without a readable witness
// the full backups are listed from the first.
func (c *Chain) listFromWitness(ctx context.Context, witness eventsName, stateTime instant, upTo shard.Revision) error {
	f, err := c.readEvents(ctx, witness)
	if err != nil && !isUnreadable(err) {
		return err
	}
	states := stateFiles{}
	for _, section := range slices.Concat(sections, optionalSections) {
		states[section] = stateName{}
	}
	for _, name := range f.witnessed {
		switch n := name.(type) {
		case manifestName:
			c.witnessedFull = n
		case stateName:
			states[n.section] = n
		}
	}

	isLater := func(name fileName) bool { return revisionOf(name) > upTo }
	var listings []func() ([]listedFile, error)
	for folder, from := range map[string]shard.Revision{
		"full/": c.witnessedFull.start, "overflow/": c.witnessedFull.start, "expired/": 0, "setback/": 0,
	} {
		listings = append(listings, func() ([]listedFile, error) {
			return c.list(ctx, folder, fmt.Sprintf("%s%019d", folder, from), isLater)
		})
	}
	for _, section := range slices.Sorted(maps.Keys(states)) {
		listings = append(listings, func() ([]listedFile, error) {
			after, err := c.findState(ctx, section, states[section], stateTime)
			if err != nil {
				return nil, err
			}
			return c.list(ctx, "state/"+section+"-", after, isLater)
		})
	}
	var group errgroup.Group
	results := make([][]listedFile, len(listings))
	for i, list := range listings {
		group.Go(func() (err error) {
			results[i], err = list()
			return err
		})
	}
	err = group.Wait()
	c.addAll(slices.Concat(results...))
	c.manifests = slices.DeleteFunc(c.manifests, func(m manifestEntry) bool { return m.compare(c.witnessedFull) < 0 })
	return err
}

// findState returns the name after which a section is listed. The witnessed file is zero if there is none. It is too
// late if the writer was catching up.
func (c *Chain) findState(ctx context.Context, section string, witnessed stateName, t instant) (string, error) {
	if witnessed.section != "" && witnessed.isUpTo(c.stateFrom, t) {
		return justBefore(witnessed), nil
	}
	before, _, err := c.tail(ctx, "state/"+section+"-", func(name fileName) int {
		if name.(stateName).isUpTo(c.stateFrom, t) {
			return -1
		}
		return 1
	})
	if len(before) == 0 {
		return "", err
	}
	return justBefore(before[len(before)-1].name), err
}

// listEventsAfter replaces the assumption about the events by the files that follow a revision. A writer ends a file
// where a full backup begins.
func (c *Chain) listEventsAfter(ctx context.Context, r shard.Revision) error {
	later := c.events
	first := later[0].path()
	files, err := c.list(ctx, "events/", fmt.Sprintf("events/%019d-%019d", r, r+1), func(name fileName) bool {
		return name.path() >= first
	})
	if err != nil {
		return err
	}
	c.events, c.assumesEvents = nil, false
	c.addAll(files)
	c.events = append(c.events, later...)
	return c.analyze(ctx)
}

// list returns the files with a prefix after a name, up to the first for which ends is true.
func (c *Chain) list(ctx context.Context, prefix, after string, ends func(fileName) bool) ([]listedFile, error) {
	var files []listedFile
	folder := string(c.ID) + "/"
	for file, err := range c.repository.location.ListAfter(ctx, folder+prefix, folder+after) {
		if err != nil {
			return nil, err
		}
		name := parseName(file.Name[len(folder):])
		if name == nil {
			continue
		}
		if ends(name) {
			break
		}
		files = append(files, listedFile{name, file.Size})
	}
	return files, nil
}

// tail is Location.Tail within the chain. It also reports whether no file precedes those that it returns.
func (c *Chain) tail(ctx context.Context, prefix string, side func(fileName) int) ([]listedFile, bool, error) {
	folder := string(c.ID) + "/"
	tail, err := c.repository.location.Tail(ctx, folder+prefix, func(path string) int {
		if name := parseName(path[len(folder):]); name != nil {
			return side(name)
		}
		return 0
	})
	var files []listedFile
	for _, file := range tail.Files {
		files = append(files, listedFile{parseName(file.Name[len(folder):]), file.Size})
	}
	return files, tail.Whole || len(files) == 0, err
}

func (c *Chain) addAll(files []listedFile) {
	for _, f := range files {
		c.add(f.name, f.size)
	}
}

// justBefore returns a name after which a listing has the file.
func justBefore(name fileName) string {
	path := name.path()
	return path[:len(path)-1]
}
