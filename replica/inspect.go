package replica

import (
	"slices"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Inspection is what a replica stores for a key, and how far the replica has applied the log.
type Inspection struct {
	Shard   shard.ID
	Replica shard.ReplicaID
	Leading bool

	GCThreshold, LastRevision shard.Revision
	Applied                   uint64 // index
	// Versions are the stored versions of the key, newest first. Below the GC threshold they may
	// differ between replicas.
	Versions []storage.Version
	// Parts block the key. Decisions are those of transactions that have written one of Versions, as long as
	// the shard keeps them.
	Parts     []HeldPart
	Decisions []*shard.Decision
}

const (
	inspectedVersionsMax = 10_000
	inspectAttemptsMax   = 3 // while the replica is changing
)

// InspectKey returns what this node's replica stores for a full key in the user keyspace, whether
// it leads or not. It reads the disk before it returns. Errors are a WrongShardError if no replica
// here covers the key, ErrUnavailable while the replica is changing, and an InternalError if the
// disk cannot be read.
func (s *Store) InspectKey(key []byte) (Inspection, error) {
	c := shard.Command{Kind: shard.KindGet, Key: key}
	if err := c.Check(); err != nil {
		return Inspection{}, err
	}
	if c.System() {
		return Inspection{}, &shard.InvalidError{Field: "key", Reason: "is in the system keyspace, which has no versions"}
	}
	for range inspectAttemptsMax {
		r := s.replicas.covering(&c)
		if r == nil {
			return Inspection{}, &shard.WrongShardError{}
		}
		found, consistent, err := r.inspect(&c)
		if consistent {
			return found, err
		}
	}
	return Inspection{}, shard.ErrUnavailable
}

// inspect reads once. consistent is false if descriptor or data have changed in the meantime.
func (r *Replica) inspect(c *shard.Command) (i Inspection, consistent bool, err error) {
	sequence, ok := r.seq.begin()
	d := r.descriptor.Load()
	if !ok || d == nil || !beginsIn(c, d.Span) {
		return i, false, nil
	}
	v := r.store.openView()
	versions, err := v.Versions(c.Key, inspectedVersionsMax)
	_ = v.Close()
	if r.seq.changed(sequence) {
		return i, false, nil
	}
	if err != nil {
		return i, true, &shard.InternalError{Reason: "reading the store: " + err.Error()}
	}
	s, _ := r.State()
	i = Inspection{Shard: r.shardID, Replica: r.replicaID, Leading: r.leadership.Load().Leading,
		GCThreshold: s.GCThreshold, LastRevision: s.LastRevision, Applied: s.Applied, Versions: versions}
	for _, p := range r.heldParts() {
		if p.Blocks(&shard.Command{Kind: shard.KindDelete, Key: c.Key}) {
			i.Parts = append(i.Parts, p)
		}
	}
	for _, d := range s.Decisions {
		if slices.ContainsFunc(versions, func(v storage.Version) bool { return v.Revision == d.Revision }) {
			i.Decisions = append(i.Decisions, d)
		}
	}
	return i, true, nil
}
