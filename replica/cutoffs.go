package replica

// Nobody asks for most compactions: nodes advance the compacted revision and the GC thresholds as the retention passes. A watch of
// keys that rarely change would resume below them after every restart, although it has missed nothing. So a leader serves such a
// watch if it can prove that it still has all its events (storage/collected.go).
//
// The proof is about the data in the store. It says nothing of revisions from before that data was restored, so the cluster
// records where these end.

import (
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Cutoffs are the compactions that somebody has asked for. Neither ever decreases.
type Cutoffs struct {
	// Requested is the newest compaction by a client, an import or a recovery. No watch resumes below both it and a GC threshold.
	// See also Store.OldestReadable.
	Requested shard.Revision
	// Restored is where the history of an imported cluster begins. Earlier revisions are those of another cluster, and are refused.
	Restored shard.Revision
}

// checkCutoff refuses a read or a watch at a revision from before an import or a restore.
func (s *Store) checkCutoff(r *Replica, c *shard.Command) error {
	reads := c.Kind == shard.KindGet || c.Kind == shard.KindScan || c.Kind == shard.KindUsage || c.Kind == shard.KindHistory
	if c.Kind != shard.KindWatch && (c.Revision == 0 || !reads) {
		return nil
	}
	first := c.Revision
	if c.Kind == shard.KindWatch {
		first++
	}
	switch cutoffs, known := s.cfg.Cutoffs(); {
	case first >= cutoffs.Restored:
		return nil
	case uint64(c.Revision) == r.lastRevision.Load():
		return nil // a scan of the latest state reports the last revision, however old that is; pages and watches go on there
	case !known:
		return shard.ErrBusy // the node has just started
	case c.Kind == shard.KindWatch:
		return &shard.CompactedError{Threshold: cutoffs.Restored - 1}
	}
	return shard.ErrCompacted
}

// OldestReadable returns the newest compaction that somebody is known to have asked for, or 0. Clients get no version
// that was replaced up to it, although the retention may keep that for minutes: a compaction is how a secret is erased.
func (s *Store) OldestReadable() shard.Revision {
	if cutoffs, _ := s.cfg.Cutoffs(); cutoffs.Requested != shard.MaxRevision {
		return cutoffs.Requested
	}
	return 0 // the node has not read the cutoffs yet
}

// AddCompaction notes a compacted revision that the node has heard of. The node calls it before it acknowledges a
// compaction, and before the start of Config.OwnWrites is set.
func (s *Store) AddCompaction(compacted shard.Revision) {
	for {
		known := s.compacted.Load()
		if uint64(compacted) <= known || s.compacted.CompareAndSwap(known, uint64(compacted)) {
			return
		}
	}
}

// Compacted returns the newest revision that AddCompaction has got, or 0.
func (s *Store) Compacted() shard.Revision { return shard.Revision(s.compacted.Load()) }

// oldestFor is OldestReadable for the caller of a stream, which may be nil. Nodes check their own callers. Backups and
// standbys must not lose their position to a compaction.
func (s *Store) oldestFor(st *Stream) shard.Revision {
	if st == nil || st.trusted || st.exempt {
		return 0
	}
	return s.OldestReadable()
}

// hides reports whether a requested compaction keeps the caller of a stream from reading at a revision. A shard that
// was not written since has nothing to hide, and a scan of its latest state may go on at such a revision.
func (r *Replica) hides(st *Stream, at shard.Revision) bool {
	return uint64(at) < r.lastRevision.Load() && at < r.store.oldestFor(st)
}

// checkHistory returns nil if a view has all events of a span from a revision on, although that may be below the GC threshold.
func (r *Replica) checkHistory(v view, span shard.Span, start shard.Revision, flags shard.WatchFlags) error {
	// Deletes and lost writes from before a restore have left no trace. The cutoffs say so too, once this node has read them.
	if state, _ := r.State(); start <= max(state.Restore.Threshold, shard.Revision(state.Role.Floor)) {
		return &shard.CompactedError{Threshold: state.GCThreshold}
	}
	// What the view lacks was removed under this threshold, and is in this summary.
	q := storage.HistoryQuery{Span: span, Start: start, Previous: flags&shard.WatchPrevious != 0, GCThreshold: shard.Revision(r.gcThreshold.Load())}
	cutoffs, known := r.store.cfg.Cutoffs()
	if !known {
		return shard.ErrBusy // the node has just started
	}
	var complete bool
	var err error
	if start >= cutoffs.Requested {
		if q.Collected, err = r.store.cfg.Engine.Collected(r.shardID); err == nil {
			complete, err = v.HasHistory(q)
		}
	}
	if err == nil && !complete {
		return &shard.CompactedError{Threshold: q.GCThreshold}
	}
	return err
}
