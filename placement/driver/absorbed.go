package driver

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// A shard that was absorbed in a merge leaves three things behind: its state in the driver's table, its record in the directory,
// and perhaps orphans, which are replicas on nodes that never apply the merge. shard.Descriptor.Absorbed is the proof for removing each.
//
// The table drops the shard as soon as a report proves the merge. The record hides the merged shard from lookups. It is removed once another
// record proves the merge, and only then are orphans told: as after a recovery, the directory decides.
//
// One look at the directory is not enough. The merged shard's record may be late, and so may the last update of the absorbed one. So the
// driver cleans the directory again whenever the meta shard's records have changed, after a pause that doubles with the time since a merge.

const (
	// cleaningPauseMax is the longest pause between two cleanings of the directory. The shortest is that between polls for all shards.
	cleaningPauseMax = time.Minute
	// cleanedRecordsMax bounds the records that one cleaning removes.
	cleanedRecordsMax = 128
)

// cleaning is the state of removing absorbed shards from the directory.
type cleaning struct {
	inFlight bool
	beganAt  time.Duration // the last one
	pause    time.Duration // until the next one
	version  uint64        // Cluster.RecordsVersion before the last one; 0: the next one is due whatever the version is
	// orphans are absorbed shards whose replicas were reported since the last one.
	orphans map[shard.ID]shard.Descriptor
}

// provesOrphans reports whether d proves that the replicas of another shard may be erased without a copy. Those of a shard that
// a recovery has given up may not, although its descriptor can look absorbed as well.
//
// A left shard that was recovered before the merge began passes GaveUp, too. The frozen descriptor shows that, by the merge's ID.
func provesOrphans(d, other *shard.Descriptor) bool {
	recoveredEarlier := other.IsFrozen() && d.Epoch.ConfVersion < other.Merge.ID.ConfVersion+shard.RecoveryJump
	return d.Absorbed(other) && (!d.GaveUp(other) || recoveredEarlier)
}

// findAbsorbed drops the shards that, by the reports of the poll at now, were absorbed.
func (d *Driver) findAbsorbed(now time.Duration) {
	absorbed := placement.Absorbed(d.shards.byStart, func(s *shardState) *shard.Descriptor { return &s.Descriptor }, provesOrphans)
	for _, s := range absorbed {
		if s.lastSeen == now {
			d.cleaning.orphans[s.Descriptor.ID] = s.Descriptor
		}
	}
	if len(absorbed) > 0 {
		d.dropAbsorbed(absorbed)
	}
}

// dropAbsorbed removes shards from the table. Their operations fail, unless they asked for the merge.
func (d *Driver) dropAbsorbed(absorbed []*shardState) {
	for _, s := range absorbed {
		if op := d.operations[s.Descriptor.ID]; op != nil && op.record.Merge == nil && !op.ended {
			d.endOperation(op, catalog.OperationFailed, fmt.Sprintf("shard %d was merged into the shard before it", s.Descriptor.ID))
		}
	}
	d.dropShards(absorbed)
	d.cleaning.pause, d.cleaning.version = 0, 0
}

// cleanDirectory removes the records of absorbed shards and tells their orphans, if that is due.
func (d *Driver) cleanDirectory(now time.Duration) {
	c, pauseMin := &d.cleaning, fullPollIntervalMin*time.Duration(d.shards.weight())
	if c.inFlight || now < c.beganAt+max(c.pause, pauseMin) {
		return
	}
	version := d.cluster.RecordsVersion()
	if version != 0 && version == c.version {
		return
	}
	orphans, run := c.orphans, d.leadership.run
	*c = cleaning{inFlight: true, beganAt: now, pause: min(max(2*c.pause, pauseMin), cleaningPauseMax), version: version, orphans: map[shard.ID]shard.Descriptor{}}
	d.records.ListDirectory(func(rows []catalog.DirectoryRow, err error) {
		d.submit(run, func() {
			if c.inFlight = false; err != nil {
				c.version = 0
				d.log.warn("failed to search the shard directory for merged shards; retrying", "err", err)
				return
			}
			d.tellOrphans(orphans, rows)
			d.removeAbsorbedRecords(rows)
		})
	})
}

// tellOrphans makes the replicas of shards erase themselves, if the directory confirms that these were absorbed.
func (d *Driver) tellOrphans(orphans map[shard.ID]shard.Descriptor, rows []catalog.DirectoryRow) {
	for _, id := range slices.Sorted(maps.Keys(orphans)) {
		orphan := orphans[id]
		if slices.ContainsFunc(rows, func(r catalog.DirectoryRow) bool { return provesOrphans(&r.Descriptor, &orphan) }) {
			for _, r := range orphan.Replicas {
				d.cluster.RemoveAbsorbed(id, r)
			}
		}
	}
}

func (d *Driver) removeAbsorbedRecords(rows []catalog.DirectoryRow) {
	pointers := make([]*catalog.DirectoryRow, len(rows))
	for i := range rows {
		pointers[i] = &rows[i]
	}
	stale := placement.Absorbed(pointers, func(r *catalog.DirectoryRow) *shard.Descriptor { return &r.Descriptor }, (*shard.Descriptor).Absorbed)
	for _, row := range stale[:min(len(stale), cleanedRecordsMax)] {
		d.records.RemoveAbsorbed(*row, func(error) {}) // the next cleaning finds it again
	}
	if len(stale) > 0 {
		d.cleaning.pause, d.cleaning.version = 0, 0
	}
}
