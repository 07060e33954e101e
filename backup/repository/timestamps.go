package repository

import (
	"cmp"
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

// A passage is a place at which the backup's clock has passed a time: the last timestamp up to that time, and the next
// one. That is zero if the events end before the time.
type passage struct {
	window        Window
	before, after Timestamp
}

func (p passage) isEnd() bool { return p.after.Time.IsZero() }

// isExact reports whether the backup was looking at the time. Otherwise it paused, or its clock leapt over the time.
func (p passage) isExact(t time.Time) bool {
	return !p.isEnd() && (p.after.Time.Sub(p.before.Time) <= exactPauseMax || t.Sub(p.before.Time) <= time.Second)
}

// agrees reports whether two passages can be the same moment.
func (p passage) agrees(o passage) bool {
	reaches := func(a, b passage) bool { return a.isEnd() || a.after.Revision >= b.before.Revision }
	return reaches(p, o) && reaches(o, p)
}

// findPassages returns the passages of a time in the events of a window, in order. It reads the files on both sides of
// each, and of each later time at which the names go back: a name has only its file's latest timestamp.
func (c *Chain) findPassages(ctx context.Context, w Window, t time.Time) (passages []passage, err error) {
	s, _ := c.stretchAt(w.Last)
	var timed []*eventsEntry
	for i := range s.files {
		if s.files[i].time != 0 {
			timed = append(timed, &s.files[i])
		}
	}
	slices.SortFunc(timed, func(a, b *eventsEntry) int { return compareEnds(*a, *b) })
	goal := instantOf(t)
	isBorder := func(i int) bool { // before the file i
		return i < len(timed) && timed[i].time > goal &&
			(i == 0 || timed[i-1].time <= goal || timed[i-1].time > timed[i].time)
	}
	var stamps []Timestamp
	var reach shard.Revision // of the last file after a border; a second writer's may overlap it
	for i, entry := range timed {
		if isBorder(i) {
			reach = entry.upTo
		}
		switch isLast := i == len(timed)-1; {
		case isBorder(i), isBorder(i + 1), entry.after < reach, isLast && entry.time == goal:
			f, err := c.readEvents(ctx, entry.eventsName)
			if err != nil {
				return nil, err
			}
			stamps = append(stamps, f.timestamps...)
		case isLast:
			stamps = append(stamps, Timestamp{entry.upTo, entry.time.asTime()})
		}
	}
	slices.SortFunc(stamps, func(a, b Timestamp) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), a.Time.Compare(b.Time))
	})
	for i, stamp := range stamps {
		p := passage{window: w, before: stamp}
		if i+1 < len(stamps) {
			p.after = stamps[i+1]
		} else if stamp.Time.Equal(t) {
			p.after = stamp
		}
		// The next timestamp of a clock that is set back is no later than the time.
		isShown := stamp.Time.Equal(t) || (p.after.Time.Before(stamp.Time) && t.Sub(stamp.Time) <= time.Second)
		if !stamp.Time.After(t) && (p.isEnd() || p.after.Time.After(t) || isShown) {
			passages = append(passages, p)
		}
	}
	return passages, nil
}

// wasSetBackOver reports whether the clock was set back over a time, or close to it. Earlier releases write no marks,
// so it also looks at the listed events. The files of two writers may be a little out of order.
func (c *Chain) wasSetBackOver(t time.Time) bool {
	low, high := instantOf(t.Add(-pauseMax)), instantOf(t.Add(pauseMax))
	var previous instant
	for _, e := range c.events {
		if e.time != 0 && time.Duration(previous-e.time) > exactPauseMax && e.time <= high && low <= previous {
			return true
		}
		previous = cmp.Or(e.time, previous)
	}
	return slices.ContainsFunc(c.setbacks, func(f listedFile) bool {
		mark := f.name.(setbackName)
		return mark.to <= high && low <= mark.from
	})
}
