package driver

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// A shard may be recovered from a replica that lacked a split. It then covers the keys of the split's
// child again. The child may still have a majority: on lost nodes that return, or on nodes that were
// never lost.
//
// Invariant: if the directory has the recovered shard, the child gets no record there, and its replicas
// are removed like those that the recovery has removed: a copy of each store is kept. The directory
// decides, because it routes clients. If it knows the split, it refuses the recovered shard's
// descriptor, which has a lower version, and the child stays.
//
// The IDs that a recovered meta shard skips prove nothing: it may have missed the ID of a shard that is
// alive and well, and whose parent has applied the split.
//
// The proof is shard.Descriptor.GaveUp. The catalog looks for it before it adds a record. The driver
// looks for it in the reports of every full poll, so lost messages, races and nodes that return late
// need nothing else. Until then the child serves clients that learned of it before the recovery or from
// a node that returned: for about a second after its election.

// overlapInterval is the time between two reads of the directory because of shards that overlap.
// Overlaps that the directory does not explain may last.
const overlapInterval = 2 * time.Second

// findGivenUp looks for shards that a recovery has given up, and confirms them in the directory.
func (d *Driver) findGivenUp(now time.Duration) {
	suspects := d.overlappedShards(now)
	if len(suspects) == 0 || d.poll.overlapAt != 0 && now < d.poll.overlapAt+overlapInterval {
		return
	}
	d.poll.overlapAt = now
	run := d.leadership.run
	d.records.ListDirectory(func(rows []catalog.DirectoryRow, err error) {
		d.submit(run, func() {
			if err != nil {
				d.log.warn("failed to read the shard directory to resolve overlapping shards; retrying", "err", err)
				return
			}
			for _, s := range suspects {
				if slices.ContainsFunc(rows, func(r catalog.DirectoryRow) bool { return r.Descriptor.GaveUp(s) }) {
					d.giveUp(s, rows)
				}
			}
		})
	})
}

// overlappedShards returns the shards that, by the reports of the poll at now, a recovery has given up.
func (d *Driver) overlappedShards(now time.Duration) (suspects []*shard.Descriptor) {
	if !slices.ContainsFunc(d.shards.sorted, func(s *shardState) bool { return s.Descriptor.Epoch.ConfVersion >= shard.RecoveryJump }) {
		return nil
	}
	byStart := make([]*shard.Descriptor, 0, len(d.shards.sorted))
	for _, s := range d.shards.sorted {
		if s.lastSeen == now {
			byStart = append(byStart, &s.Descriptor)
		}
	}
	slices.SortFunc(byStart, func(a, b *shard.Descriptor) int {
		return cmp.Or(bytes.Compare(a.Span.Start, b.Span.Start), cmp.Compare(b.Epoch.ConfVersion, a.Epoch.ConfVersion))
	})
	var last *shard.Descriptor // that was not given up
	for _, s := range byStart {
		if last != nil && last.GaveUp(s) {
			given := s.Clone() // reports replace it
			suspects = append(suspects, &given)
		} else {
			last = s
		}
	}
	return suspects
}

// giveUp removes a shard's replicas, and its record if it has one.
func (d *Driver) giveUp(s *shard.Descriptor, rows []catalog.DirectoryRow) {
	d.log.warn("a recovery abandoned a shard that still has replicas; removing them after each node saves a copy of its store",
		"shard", s.ID)
	for _, r := range s.Replicas {
		d.cluster.GiveUp(s.ID, r)
	}
	for _, row := range rows {
		if row.Descriptor.ID == s.ID {
			d.records.RemoveGivenUp(row, func(error) {}) // the next poll finds it again
		}
	}
}
