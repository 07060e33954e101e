package driver

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// recordsRead is the state of reading the meta shard's records. Nothing is decided before they
// were read once, because an apparently unneeded learner may have been requested.
type recordsRead struct {
	inFlight bool
	again    bool   // requested while one was in flight
	once     bool   // they have been read
	version  uint64 // Cluster.RecordsVersion before the last read; 0: that failed
}

// readRecords reads nodes' states, operations and pins, and decides anew if they have changed.
func (d *Driver) readRecords() { d.readRecordsFrom(confirmedRecords{d.records, d.rosterRecords}) }

// confirmedRecords reads the records of PolledRecords linearizably.
type confirmedRecords struct {
	Records
	RosterRecords
}

// pollRecords is readRecords for a poll. version is the present Cluster.RecordsVersion.
func (d *Driver) pollRecords(version uint64) {
	if version != 0 && version == d.recordsRead.version {
		d.readRecordsFrom(d.polls)
	} else {
		d.readRecords()
	}
}

func (d *Driver) readRecordsFrom(source PolledRecords) {
	if d.recordsRead.inFlight {
		d.recordsRead.again = true
		return
	}
	d.recordsRead.inFlight, d.recordsRead.again = true, false
	run, version, noRoster := d.leadership.run, d.cluster.RecordsVersion(), d.roster.absent
	end := func(update func() (changed bool), err error) {
		d.submit(run, func() {
			d.recordsRead.inFlight, d.recordsRead.version = false, version
			if err != nil {
				d.recordsRead.version = 0
				d.log.warn("failed to read the node and operation records; retrying", "err", err)
			} else if changed := update(); changed || !d.recordsRead.once {
				d.recordsRead.once = true
				d.decide()
				d.pollWithin(catchUpPollInterval)
			}
			if d.recordsRead.again {
				d.readRecords()
			}
		})
	}
	source.ListNodes(func(nodes []router.NodeRecord, err error) {
		if err != nil {
			end(nil, err)
			return
		}
		source.ListOperations(func(ops []catalog.Operation, err error) {
			if err != nil {
				end(nil, err)
				return
			}
			d.readRoster(source, noRoster, func(roster catalog.Roster, err error) {
				if err != nil {
					end(nil, err)
					return
				}
				source.ReadPins(func(set *pins.Set, pinsErr error) {
					d.readOnce(run, func(err error) {
						end(func() bool {
							d.reportChanges(nodes, set)
							changed := d.updateNodes(nodes)
							changed = d.roster.update(roster) || changed
							changed = d.updatePins(set) || changed
							return d.updateOperations(ops) || changed
						}, cmp.Or(pinsErr, err))
					})
				})
			})
		})
	})
}

// readOnce reads the records that are read once in a term.
func (d *Driver) readOnce(run uint64, done func(error)) {
	d.readInitialShards(run, func(initialErr error) {
		d.readHome(run, func(homeErr error) {
			d.readCrossings(run, func(err error) { done(cmp.Or(initialErr, homeErr, err)) })
		})
	})
}

// updatePins reports whether the pins have changed. An equal set does not replace the one that shards have cached.
func (d *Driver) updatePins(set *pins.Set) (changed bool) {
	if changed = !set.Equal(d.pins); changed {
		d.pins, d.poll.nextFull = set, true
	}
	return changed
}

// updateNodes processes the nodes' records and reports whether a state has changed.
func (d *Driver) updateNodes(records []router.NodeRecord) (changed bool) {
	for i := range records {
		n := d.nodes.get(records[i].ID)
		if n.record.State != records[i].State || n.record.Shrink != records[i].Shrink {
			changed, n.stateSeq, d.poll.nextFull = true, d.eventSeq, true
		}
		n.record = records[i]
	}
	return changed
}

// updateOperations processes the recorded operations and reports whether other ones are running
// now.
func (d *Driver) updateOperations(records []catalog.Operation) (changed bool) {
	running := make(map[shard.ID]*runningOperation)
	now := d.env.Now()
	var ended []catalog.Operation
	for _, record := range records {
		if record.State != catalog.OperationRunning {
			ended = append(ended, record)
			continue
		}
		op := d.operations[record.Shard]
		if op == nil || op.record.ID != record.ID {
			op = &runningOperation{seenAt: now, merge: mergeRequest{staleSeq: d.eventSeq, movedAt: now}}
			changed = true
			if record.Merge != nil { // the table may lack a split that the operator has seen
				d.poll.nextFull = true
				d.pollWithin(0)
			}
		}
		op.record = record
		running[record.Shard] = op
	}
	changed = changed || len(running) != len(d.operations)
	d.operations = running
	d.pruneOperations(ended)
	return changed
}

const (
	// endedOperationsMax is the number of ended operations that are kept for operators to look at.
	// Every read of the records reads them as well.
	endedOperationsMax = 200
	// prunedOperationsMax bounds the records that are removed after one read.
	prunedOperationsMax = 16
)

// pruneOperations removes the operations that ended first, if too many are kept. It does not go by
// when they began: a caller may still wait to see the end of a slow one.
func (d *Driver) pruneOperations(ended []catalog.Operation) {
	if len(ended) <= endedOperationsMax {
		return
	}
	slices.SortFunc(ended, func(a, b catalog.Operation) int {
		return cmp.Or(cmp.Compare(a.Ended, b.Ended), cmp.Compare(a.ID, b.ID))
	})
	for _, op := range ended[:min(len(ended)-endedOperationsMax, prunedOperationsMax)] {
		d.records.ForgetOperation(op, func(err error) {
			if err != nil {
				d.queue.Submit(func() {
					d.log.warn("failed to delete the record of an old operation; retrying", "operation", op.ID, "err", err)
				})
			}
		})
	}
}

// sortedOperations returns the running operations in order of ID.
func (d *Driver) sortedOperations() []*runningOperation {
	return slices.SortedFunc(maps.Values(d.operations), func(a, b *runningOperation) int { return cmp.Compare(a.record.ID, b.record.ID) })
}
