package repository

import (
	"context"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// Position returns the revision after which a writer goes on with the events, or 0 if the chain has none. It is
// the end of the gapless events that follow the newest full backup. Uploads overlap, so later files may follow a hole.
func (c *Chain) Position() shard.Revision {
	for _, f := range slices.Backward(c.FullBackups) {
		if s, found := c.stretchAt(f.Start); found {
			return s.upTo
		}
	}
	if len(c.stretches) == 0 {
		return 0
	}
	return c.stretches[0].upTo
}

// HasEventsAfter reports whether the gapless events that end at the Position begin at or before a revision. A full
// backup that begins there will be restorable.
func (c *Chain) HasEventsAfter(r shard.Revision) bool {
	s, found := c.stretchAt(c.Position())
	return found && s.after <= r
}

// EventBytesAfter returns the size of the files with events above a revision.
func (c *Chain) EventBytesAfter(r shard.Revision) (size int64) {
	for _, f := range c.events {
		if f.upTo > r {
			size += f.size
		}
	}
	for name, n := range c.overflow {
		if name.upTo > r {
			size += n
		}
	}
	return size
}

// LastEvents describes the events file that reaches farthest, also after a hole. It is zero if there is none.
func (c *Chain) LastEvents(ctx context.Context) (Events, error) {
	if len(c.events) == 0 {
		return Events{}, nil
	}
	last := slices.MaxFunc(c.events, compareEnds)
	f, err := c.readEvents(ctx, last.eventsName)
	return Events{After: last.after, UpTo: last.upTo, Timestamps: f.timestamps, Counter: f.counter}, err
}

// LastShards returns the shards as they were last written, or nil.
func (c *Chain) LastShards(ctx context.Context) (Shards, error) {
	name, found := c.stateAt(shard.MaxRevision, lastInstant)[sectionShards]
	if !found {
		return nil, nil
	}
	return readFile(ctx, c.repository, fullName(c.ID, name), decodeShards)
}

// LastPolicy returns the users and roles as they were last written, or the zero value.
func (c *Chain) LastPolicy(ctx context.Context) (Policy, error) {
	name, found := c.stateAt(shard.MaxRevision, lastInstant)[sectionPolicy]
	if !found {
		return Policy{}, nil
	}
	return readFile(ctx, c.repository, fullName(c.ID, name), decodePolicy)
}

// Unfinished returns the last partial manifest, if it is newer than every full backup, or else nil. It leaves
// out ranges whose files are gone. A damaged manifest counts as none, because the copy can begin again.
func (c *Chain) Unfinished(ctx context.Context) (*Manifest, error) {
	if len(c.manifests) == 0 || !c.manifests[len(c.manifests)-1].partial {
		return nil, nil
	}
	name := c.manifests[len(c.manifests)-1].manifestName
	rs, err := c.readManifest(ctx, name)
	if isUnreadable(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	rs = slices.DeleteFunc(rs, func(r Range) bool { return c.checkListed(name.start, r) != nil })
	return &Manifest{Start: name.start, Time: name.time.asTime(), Ranges: rs}, nil
}
