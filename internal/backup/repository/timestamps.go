package repository

import (
	"context"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// timeOf returns the time of the first timestamp at or above a revision, or zero. Of an unreadable file it takes the
// time in the name.
func (c *Chain) timeOf(ctx context.Context, s stretch, r shard.Revision) (time.Time, error) {
	for _, entry := range s.files {
		if entry.upTo < r || entry.time == 0 {
			continue
		}
		f, err := c.readEvents(ctx, entry.eventsName)
		if isUnreadable(err) {
			return entry.time.asTime(), nil
		}
		if err != nil {
			return time.Time{}, err
		}
		if i := slices.IndexFunc(f.timestamps, func(t Timestamp) bool { return t.Revision >= r }); i >= 0 {
			return f.timestamps[i].Time, nil
		}
	}
	return time.Time{}, nil
}

// A timeSearch is the result of findTime. Its revision is 0 if the time lies outside the stretch.
type timeSearch struct {
	Timestamp
	ambiguous bool // a clock was set back, and showed the time again later
}

// findTime returns the last timestamp before the first that exceeds t. So nothing that began after t is at or
// below its revision, also if a clock was set back. It reads two files at most.
func (c *Chain) findTime(ctx context.Context, s stretch, t time.Time) (timeSearch, error) {
	var result timeSearch
	limit, earlier, goal := shard.MaxRevision, s.files, instantOf(t)
	consider := func(entry eventsEntry) error {
		f, err := c.readEvents(ctx, entry.eventsName)
		for _, stamp := range f.timestamps {
			if stamp.Time.After(t) || stamp.Revision > limit {
				limit = min(limit, stamp.Revision)
				break
			}
			if stamp.Revision > result.Revision || stamp.Revision == result.Revision && stamp.Time.After(result.Time) {
				result.Timestamp = stamp
			}
		}
		return err
	}

	if i := slices.IndexFunc(s.files, func(f eventsEntry) bool { return f.time > goal }); i >= 0 {
		if err := consider(s.files[i]); err != nil {
			return timeSearch{}, err
		}
		earlier = s.files[:i]
		result.ambiguous = slices.ContainsFunc(s.files[i+1:], func(f eventsEntry) bool {
			return f.after >= s.files[i].upTo && f.upTo > f.after && f.time != 0 && f.time <= goal
		})
	} else if lastTimed(s.files).time != goal {
		return timeSearch{}, nil
	}
	if last := lastTimed(earlier); last.time != 0 && last.upTo > result.Revision {
		if err := consider(last); err != nil {
			return timeSearch{}, err
		}
	}
	return result, nil
}
