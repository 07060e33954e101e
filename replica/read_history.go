package replica

// A page of a key's history lists the states that reads at lower and lower revisions would find, and ends where such a
// read would be refused as compacted.
//
// Invariant: a page leaves out no put or delete between its versions, and has no value that its caller could not get.

import (
	"errors"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// historyVisitsMax ends a page among versions that change nothing, such as the markers of failed compares.
const historyVisitsMax = 4 * shard.PageRowsMax

// historyPage serves a KindHistory.
func (rd *read) historyPage(v view, at shard.Revision) (shard.Result, error) {
	c, r := &rd.command, rd.r
	cutoffs, known := r.store.cfg.Cutoffs()
	if !known {
		return shard.Result{}, shard.ErrBusy // the node has just started
	}
	threshold := shard.Revision(r.gcThreshold.Load()) // published before anything below it is removed
	oldest := max(threshold, r.store.oldestFor(rd.stream), cutoffs.Restored)
	p := historyBuilder{command: c, oldest: oldest, oldestDelete: max(threshold+1, oldest), from: at + 1}
	if err := v.EachVersion(c.Key, at, c.KeysOnly, p.add); err != nil {
		return shard.Result{}, &shard.InternalError{Reason: "reading the store: " + err.Error()}
	}
	if !p.ended {
		// Compacted versions may have left no trace, or the key may never have had others.
		var err error
		if cutoffs.Restored > shard.InitialRevision {
			err = shard.ErrCompacted
		} else if threshold > 0 {
			span := shard.Span{Start: c.Key, End: append(slices.Clip(c.Key), 0)}
			err = r.checkHistory(v, span, shard.InitialRevision, 0)
		}
		switch {
		case errors.Is(err, shard.ErrCompacted):
			p.from = min(p.from, p.oldestDelete)
		case err != nil:
			return shard.Result{}, &shard.InternalError{Reason: "reading the store: " + err.Error()}
		case len(p.rows) == 0 || p.from > oldest:
			p.from = 0
		}
	}
	return shard.Result{Revision: at, Rows: p.rows, Count: uint64(p.from), Found: p.more}, nil
}

// historyBuilder collects the versions of a page, newest first.
type historyBuilder struct {
	command      *shard.Command
	oldest       shard.Revision // whose state the caller may see
	oldestDelete shard.Revision // earlier tombstones may have been collected

	rows          []shard.Row
	bytes, visits int
	from          shard.Revision // rows has all puts and deletes from it on
	ended         bool           // before the key's oldest version
	more          bool           // a read below from finds older versions
}

// add takes the next version, and reports whether the page goes on.
func (p *historyBuilder) add(revision shard.Revision, h storage.VersionHeader, value []byte) bool {
	c := p.command
	size := len(c.Key) + len(value) // a value that had to be read counts, even if the page leaves it out
	if c.KeysOnly {
		value = nil
	}
	p.visits++
	switch {
	case len(p.rows) > 0 && p.from <= p.oldest: // the last version was the oldest visible state
	case h.Tombstone && revision < p.oldestDelete:
		p.from = min(p.from, p.oldestDelete)
	case !h.Changes() && (p.visits < historyVisitsMax || revision <= p.oldest):
		return true
	case !h.Changes():
		p.from, p.more = revision, true
	case len(p.rows) == pageLimit(c.Limit, shard.PageRowsMax) || (len(p.rows) > 0 && p.bytes+size > shard.PageBytesMax):
		p.more = true
	default:
		row := shard.Row{Key: c.Key, Revision: revision}
		if !h.Tombstone {
			row.Value, row.KeyMeta = slices.Clone(value), h.KeyMeta
		}
		p.rows, p.bytes, p.from = append(p.rows, row), p.bytes+size, revision
		return true
	}
	p.ended = true
	return false
}
