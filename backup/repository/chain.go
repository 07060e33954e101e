package repository

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A Chain is an unbroken history of the cluster, as a Survey has found it.
type Chain struct {
	ID          ChainID
	FullBackups []FullBackup // those with a whole manifest; the newest is last
	Windows     []Window     // the newest is last; there are several only if events are missing
	Files       int64
	Bytes       int64

	repository *Repository
	highest    shard.Revision // that a file names
	lastActive instant        // the time at the chain's end

	// The listing, in the order of names.
	events    []eventsEntry
	overflow  map[overflowName]int64 // to the size of the file
	ranges    map[rangeName]int64
	manifests []manifestEntry // also partial ones
	states    []stateEntry
	expiries  []listedFile
	setbacks  []listedFile

	skim

	stretches []stretch
	firstKept manifestName // what precedes it has expired, and may be half deleted
}

// A FullBackup is a copy of all keys.
type FullBackup struct {
	Start shard.Revision // it needs the events above this revision
	End   shard.Revision // that of its newest range, and so the first that it can restore
	Time  time.Time      // when it was finished
	Keys  int64
	Bytes int64 // of keys and values
	// Problem is why nothing can be restored from it, or nil. A Survey sees files that are missing or have
	// another size. Other damage takes Verify.
	Problem error

	name   manifestName
	ranges ranges // nil if the manifest is unreadable
}

// A Window is a series of revisions that are all restorable.
type Window struct {
	Chain       ChainID
	Cluster     shard.ClusterID // that has written it
	First, Last shard.Revision
	// FirstTime and LastTime are those of its first and last timestamp, or zero if it has none. Whoever prints
	// them rounds the first up and the last down.
	FirstTime, LastTime time.Time

	isSkimmed bool // it may begin earlier
}

// analyze derives everything else from the listing.
func (c *Chain) analyze(ctx context.Context) error {
	c.stretches, c.FullBackups, c.Windows = stretchesOf(c.events), nil, nil
	if c.assumesEvents && len(c.stretches) > 0 {
		c.stretches[0].after = 0
	}
	c.lastActive = cmp.Or(c.lastActive, lastTimed(c.events).time, c.ID.created())
	if err := c.readExpiry(ctx); err != nil {
		return err
	}
	slices.SortFunc(c.manifests, func(a, b manifestEntry) int { return a.compare(b.manifestName) })
	for _, m := range c.manifests {
		if m.partial || c.hasExpired(m.manifestName) {
			continue
		}
		rs, err := c.readManifest(ctx, m.manifestName)
		switch {
		case isMissing(err): // it has just expired
		case err != nil && !isUnreadable(err):
			return err
		default:
			full := c.describe(m.manifestName, rs, err)
			c.FullBackups, c.highest = append(c.FullBackups, full), max(c.highest, full.End)
		}
	}
	return c.findWindows(ctx)
}

func (c *Chain) readManifest(ctx context.Context, name manifestName) (ranges, error) {
	rs, err := readFile(ctx, c.repository, fullName(c.ID, name), decodeManifest)
	if err != nil {
		return nil, err
	}
	if err := rs.check(name); err != nil {
		return nil, &DamageError{File: fullName(c.ID, name), Reason: err.Error()}
	}
	return rs, nil
}

func (c *Chain) describe(name manifestName, rs ranges, problem error) FullBackup {
	f := FullBackup{Start: name.start, End: name.start, Time: name.time.asTime(), Problem: problem, name: name, ranges: rs}
	for _, r := range rs {
		f.Keys += r.Keys
		f.Bytes += r.Bytes
		f.End = max(f.End, r.Revision)
		if f.Problem == nil {
			f.Problem = c.checkListed(name.start, r)
		}
	}
	if f.Problem == nil {
		f.Problem = c.checkNeeds(f)
	}
	return f
}

// checkListed returns an error unless the listing has the file of a range.
func (c *Chain) checkListed(start shard.Revision, r Range) error {
	name := rangeName{start, r.id}
	switch size, found := c.ranges[name]; {
	case !found:
		return missing(fullName(c.ID, name))
	case size != r.fileBytes:
		return &DamageError{File: fullName(c.ID, name), Reason: fmt.Sprintf("it has %d bytes instead of %d", size, r.fileBytes)}
	}
	return nil
}

// checkNeeds returns an error unless the listing has the events and the state without which a full backup is of no use.
func (c *Chain) checkNeeds(f FullBackup) error {
	s, found := c.stretchAt(f.Start)
	if !found || s.upTo < f.End {
		return &DamageError{File: string(c.ID) + "/events", Reason: fmt.Sprintf(
			"the events that complete the full backup of revisions %d to %d are missing", f.Start, f.End)}
	}
	state := c.stateAt(s.upTo, lastInstant)
	for _, section := range sections {
		if _, found := state[section]; !found {
			return &DamageError{File: string(c.ID) + "/state", Reason: fmt.Sprintf("the section %q is missing up to revision %d", section, s.upTo)}
		}
	}
	return nil
}

func (c *Chain) stretchAt(r shard.Revision) (stretch, bool) {
	if i := slices.IndexFunc(c.stretches, func(s stretch) bool { return s.contains(r) }); i >= 0 {
		return c.stretches[i], true
	}
	return stretch{}, false
}

// usable returns the full backups without a problem. The newest is first.
func (c *Chain) usable() (fulls []FullBackup) {
	for _, f := range slices.Backward(c.FullBackups) {
		if f.Problem == nil {
			fulls = append(fulls, f)
		}
	}
	return fulls
}

// basesOf returns the full backups from which a revision can be restored. The newest is first.
func (c *Chain) basesOf(r shard.Revision) []FullBackup {
	s, _ := c.stretchAt(r)
	return slices.DeleteFunc(c.usable(), func(f FullBackup) bool { return !s.contains(f.Start) || f.End > r })
}

func (c *Chain) findWindows(ctx context.Context) error {
	var stateBegins shard.Revision
	for i, f := range c.states {
		if isFirst := i == 0 || c.states[i-1].section != f.section; isFirst && slices.Contains(sections, f.section) {
			stateBegins = max(stateBegins, f.revision)
		}
	}
	for _, s := range c.stretches {
		w := Window{Chain: c.ID, First: shard.MaxRevision, Last: s.upTo, isSkimmed: c.isSkimmed}
		for _, f := range c.basesOf(s.upTo) {
			w.First = min(w.First, max(f.End, stateBegins))
		}
		if w.First > w.Last {
			continue
		}
		var err error
		if w.FirstTime, err = c.timeOf(ctx, s, w.First); err != nil {
			return err
		}
		if !w.FirstTime.IsZero() {
			w.LastTime = lastTimed(s.files).time.asTime()
		}
		c.Windows = append(c.Windows, w)
	}
	return nil
}
