package repository

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

const (
	// fullBackupsMin is how many full backups stay, whatever the clock says.
	fullBackupsMin = 2
	// copyGrace is how long after its last sign of life a full backup counts as under way, if Keep is shorter.
	copyGrace = 10 * time.Minute
)

// ExpireOptions say what Expire keeps.
type ExpireOptions struct {
	Chain ChainID // the one that has just got a full backup
	// Spare is the chain of a continuous backup, if Chain is that of a single one. It stays whole. So do the earlier chains of
	// continuous backups, because their process may have a longer Keep.
	Spare ChainID
	Keep  time.Duration // every moment of this long before Now stays restorable
	Now   time.Time

	stepMax time.Duration // see ranAfter; 0 is pauseMax, and tests leap by days
}

// Expired is what Expire has deleted.
type Expired struct {
	FullBackups, Chains int
	Files, Bytes        int64
}

// Expire deletes old files. Call it only after a new full backup, so that the backups of a dead cluster stay.
//
// It finds the chain's newest full backup that ended before Keep, and deletes what precedes its start. Other chains go
// whole when their last timestamp is that old. Old is what both Now and the files say is old (age.go). The two newest full backups stay with their events, and so does one that is
// under way. It first reads back the full backup that takes the place of the deleted ones. If that is damaged, it deletes
// nothing and fails with ErrDamaged. An interrupted Expire leaves files that the next one deletes. So does one
// whose deletes are denied; it deletes what it may, and fails with ErrKept.
func (r *Repository) Expire(ctx context.Context, o ExpireOptions) (Expired, error) {
	s, err := r.Survey(ctx)
	if err != nil {
		return Expired{}, err
	}
	c := s.Chain(o.Chain)
	if c == nil || len(c.usable()) == 0 {
		return Expired{}, refuse(ErrNothingRestorable, "nothing expires: chain %s has no complete full backup", o.Chain)
	}
	horizon, copyHorizon := instantOf(o.Now.Add(-o.Keep)), instantOf(o.Now.Add(-max(o.Keep, copyGrace)))
	stepMax := cmp.Or(o.stepMax, pauseMax)
	base, trim := c.oldestToKeep(copyHorizon, func(f FullBackup) bool {
		return f.name.time < horizon && c.ranAfter(f.End, f.name.time, stepMax) >= o.Keep
	})
	ages := s.chainAges(c, stepMax)
	obsolete := s.obsoleteChains(c, copyHorizon, func(other *Chain) bool {
		return other.ID != o.Spare && other.lastActive < horizon && ages[other] >= o.Keep
	})
	if s.Chain(o.Spare) != nil {
		obsolete = slices.DeleteFunc(obsolete, func(other *Chain) bool { return !other.hasExpiredWhole() && other.mayBeContinuous(ctx) })
	}

	d := &deletion{bySeries: map[series]int{}}
	if !trim {
		base = c.usable()[0]
	}
	if len(obsolete) > 0 || trim && base.name != c.FullBackups[0].name {
		if err := c.readBack(ctx, base); err != nil {
			return d.Expired, fmt.Errorf("nothing expires, because the full backup that would remain is unreadable: %w", err)
		}
	}
	if trim {
		precedes, err := c.precedes(ctx, base)
		if err == nil {
			err = c.delete(ctx, base.name, precedes, d)
		}
		if err != nil {
			return d.Expired, err
		}
	}
	for _, other := range obsolete {
		if err := other.deleteWhole(ctx, d); err != nil {
			return d.Expired, err
		}
	}
	return d.Expired, d.err()
}

// oldestToKeep returns the full backup before which the chain is deleted, if there is one.
func (c *Chain) oldestToKeep(copyHorizon instant, isOld func(FullBackup) bool) (FullBackup, bool) {
	limit := c.oldestCopy(copyHorizon)
	usable := c.usable()
	for _, f := range usable[min(fullBackupsMin, len(usable))-1:] {
		if f.Start <= limit && isOld(f) {
			return f, true
		}
	}
	return FullBackup{}, false
}

// oldestCopy returns the start of the oldest full backup that is under way, or shard.MaxRevision.
func (c *Chain) oldestCopy(horizon instant) shard.Revision {
	for _, m := range c.manifests {
		finished := slices.ContainsFunc(c.FullBackups, func(f FullBackup) bool { return f.Start == m.start && f.name.time >= m.time })
		if m.partial && m.time >= horizon && !finished && !c.hasExpired(m.manifestName) {
			return m.start
		}
	}
	return shard.MaxRevision
}

func (s *Survey) obsoleteChains(current *Chain, copyHorizon instant, isOld func(*Chain) bool) (obsolete []*Chain) {
	kept := len(current.usable())
	for _, c := range slices.Backward(s.Chains) {
		if c == current {
			continue
		}
		needed := kept < fullBackupsMin && len(c.usable()) > 0
		copying := c.oldestCopy(copyHorizon) != shard.MaxRevision || len(c.FullBackups) == 0 && c.lastActive >= copyHorizon
		if !c.hasExpiredWhole() && (needed || copying || !isOld(c)) {
			kept += len(c.usable())
		} else {
			obsolete = append(obsolete, c)
		}
	}
	return obsolete
}

// mayBeContinuous is false if the chain is known to be a single backup, which has no record and so no counter.
func (c *Chain) mayBeContinuous(ctx context.Context) bool {
	last, err := c.LastEvents(ctx)
	return err != nil || last.Counter != 0
}

// readBack reads all that a restore of the first revision of a full backup needs.
func (c *Chain) readBack(ctx context.Context, f FullBackup) error {
	s, _ := c.stretchAt(f.Start)
	events, _ := s.cover(f.Start, f.End, nil)
	files := slices.Collect(listedEvents(events))
	for _, r := range f.ranges {
		files = append(files, listedFile{rangeName{f.Start, r.id}, r.fileBytes})
	}
	for _, state := range c.stateAt(f.End, lastInstant) {
		files = append(files, listedFile{name: state})
	}
	for len(files) > 0 {
		var overflow []listedFile
		for file := range c.prefetch(ctx, slices.Values(files)) {
			named, err := c.checkFile(file)
			if err != nil {
				return err
			}
			for _, name := range named {
				if n, ok := name.(overflowName); ok && n.upTo > f.Start {
					overflow = append(overflow, listedFile{n, c.overflow[n]})
				}
			}
		}
		files = overflow
	}
	return nil
}

// precedes returns a test for the files that neither base nor a later full backup needs.
//
// While a cluster is idle, its full backups have the same start, and its timestamps the same revision. Then times decide.
func (c *Chain) precedes(ctx context.Context, base FullBackup) (func(fileName) bool, error) {
	start, ended := base.Start, base.name.time
	replaced, err := c.replacedRanges(ctx, base)
	if err != nil {
		return nil, err
	}
	// Of the files that end at the start, the last one with a timestamp before the end of base stays.
	var lastAtStart eventsName
	for _, e := range c.events {
		if e.upTo == start && e.time <= ended && e.time >= lastAtStart.time {
			lastAtStart = e.eventsName
		}
	}
	if lastAtStart.time != 0 {
		ended = lastAtStart.time
	}
	state := c.stateAt(start, ended)
	return func(name fileName) bool {
		switch n := name.(type) {
		case manifestName:
			return n.compare(base.name) < 0
		case rangeName:
			return n.start < base.Start || replaced[n]
		case eventsName:
			return n.upTo < start || n.upTo == start && n.time < lastAtStart.time
		case overflowName:
			return n.upTo <= start
		case stateName:
			kept, found := state[n.section]
			return found && n.compare(kept) < 0
		case setbackName:
			return n.revision < start
		case expiryName:
			return n.firstKept().compare(base.name) < 0
		}
		return false
	}, nil
}

// replacedRanges returns the range files that have the start of base, and that only earlier manifests name.
func (c *Chain) replacedRanges(ctx context.Context, base FullBackup) (map[rangeName]bool, error) {
	replaced := map[rangeName]bool{}
	for _, m := range c.manifests { // the later ones overwrite
		if m.start != base.Start {
			continue
		}
		rs, err := c.readManifest(ctx, m.manifestName)
		if err != nil && !isUnreadable(err) {
			return nil, err
		}
		for _, r := range rs {
			replaced[rangeName{m.start, r.id}] = !m.partial && m.compare(base.name) < 0
		}
	}
	return replaced, nil
}
