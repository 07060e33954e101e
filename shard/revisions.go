package shard

import "github.com/kiloraft/kiloraft/internal/codec"

// Commands about the compacted revision. The meta shard's leader serves them. They and KindAllocate
// are answered with the cluster's Revisions.
const (
	// KindCompact makes Revision the compacted revision. It is refused with ErrFutureRevision above the
	// newest revision, and with ErrCompacted if it changes nothing and has no retry mark. See also ByRetention.
	KindCompact Kind = 40
	// KindAdvanceRevision makes the newest and the compacted revision at least Revision. Only nodes send it.
	KindAdvanceRevision Kind = 41
)

// AdvanceRevisionMax bounds KindAdvanceRevision. It leaves half of all revisions for writes.
const AdvanceRevisionMax = MaxRevision / 2

// Revisions are the ends of a cluster's history at one moment. Neither ever decreases. Every revision
// from Compacted to Newest can be read at and watched from, also one that no write has.
type Revisions struct {
	Newest    Revision // the last one that was allocated or skipped; InitialRevision in a new cluster
	Compacted Revision // at most Newest; 0 in a new cluster
}

// Result returns the result of a command that has allocated the last n revisions up to Newest.
func (r Revisions) Result(n uint64) Result {
	return Result{Revision: r.Newest, Count: n, Value: codec.AppendUvarints(nil, uint64(r.Compacted))}
}

// Revisions is the inverse of Revisions.Result. The error is ErrMalformed.
func (r *Result) Revisions() (Revisions, error) {
	value := newReader(r.Value)
	compacted := value.revision()
	return Revisions{Newest: r.Revision, Compacted: compacted}, value.Done()
}
