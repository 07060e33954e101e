package driver

import (
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/placement"
)

// crossingsState is what the driver knows of the record of crossing transactions (placement/transactions.go).
type crossingsState struct {
	read    bool
	writing bool
	stored  crossing.Record
}

// crossingsInForce returns the value for placement.MergePolicy.Crossings.
func (d *Driver) crossingsInForce() *crossing.Record {
	if !d.tuning.TransactionAware {
		return nil
	}
	return new(d.crossings.stored)
}

// readCrossings reads the record once in a term: only drivers write it.
func (d *Driver) readCrossings(run uint64, done func(error)) {
	d.submit(run, func() {
		if d.crossings.read {
			done(nil)
			return
		}
		d.crossingStore.ReadCrossings(func(record crossing.Record, err error) {
			d.submit(run, func() {
				if err == nil {
					d.crossings.read, d.crossings.stored = true, record
				}
				done(err)
			})
		})
	})
}

// recordCrossings stores another record if one is due, and decides again afterwards.
func (d *Driver) recordCrossings(p *placement.Plan, shards []*placement.Shard) {
	c := &d.crossings
	if !c.read || c.writing {
		return
	}
	next := p.NextCrossings(shards)
	if next.Equal(c.stored) {
		return
	}
	c.writing = true
	run := d.leadership.run
	d.crossingStore.ReplaceCrossings(c.stored, next, func(record crossing.Record, err error) {
		d.submit(run, func() {
			c.writing = false
			if err != nil {
				c.read = false // the write may have happened
				d.log.warn("failed to record the postponed splits; retrying", "err", err)
				return
			}
			c.stored = record
			d.decideWithin(mergePause)
		})
	})
}
