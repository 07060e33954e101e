package driver

import (
	"cmp"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/meta"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// HomeRecord is the record of where leaders are to be. A catalog.Catalog implements it.
type HomeRecord interface {
	ReadHome(done func(meta.Home, error))
	ReplaceHome(expected, next meta.Home, done func(meta.Home, error))
}

// homeState is what the driver knows of the home. Leaders follow only a home that is stored.
type homeState struct {
	read    bool
	writing bool
	stored  meta.Home
	chooser placement.HomeChooser
}

// leaderPolicy returns the policy that is in force.
func (d *Driver) leaderPolicy() meta.LeaderPolicy {
	return cmp.Or(d.tuning.Leaders, meta.LeadersAuto)
}

// readHome reads the home once in a term: only drivers write it.
func (d *Driver) readHome(run uint64, done func(error)) {
	d.submit(run, func() {
		if d.home.read {
			done(nil)
			return
		}
		d.homeRecord.ReadHome(func(home meta.Home, err error) {
			d.submit(run, func() {
				if err == nil {
					d.home.read, d.home.stored = true, home
				}
				done(err)
			})
		})
	})
}

// chooseHome stores another home if one is due, and decides again afterwards.
func (d *Driver) chooseHome(v *placement.View, now time.Duration) {
	h := &d.home
	if !h.read || h.writing || v.Paused || (v.AwaitingNodes && h.stored.Policy == "") {
		return
	}
	removed := func(n placement.Node) bool { return n.State == shard.Removed }
	t := placement.Topology{Nodes: slices.DeleteFunc(slices.Clone(v.Nodes), removed), RoundTrip: d.nodes.roundTrip}
	slices.SortFunc(t.Nodes, func(a, b placement.Node) int { return cmp.Compare(a.ID, b.ID) })
	if meta := d.shards.byID[shard.MetaID]; meta != nil {
		t.Oracle = meta.Leader
	}
	next := h.chooser.Choose(h.stored, d.leaderPolicy(), &t, now)
	if next.Equal(h.stored) {
		return
	}
	h.writing = true
	run := d.leadership.run
	d.homeRecord.ReplaceHome(h.stored, next, func(home meta.Home, err error) {
		d.submit(run, func() {
			h.writing = false
			if err != nil {
				h.read = false // the write may have happened
				d.log.warn("failed to record the preferred nodes for leaders; retrying", "err", err)
				return
			}
			h.stored = home
			d.log.info("changed the preferred nodes for leaders", "nodes", home.Nodes)
			d.decide()
		})
	})
}

// roundTrip returns the shorter of the round-trip times that two nodes report of each other; 0 if neither does.
func (t *nodeTable) roundTrip(a, b shard.NodeID) time.Duration {
	there, back := t.byID[a].roundTrips[b], t.byID[b].roundTrips[a]
	return min(cmp.Or(there, back), cmp.Or(back, there))
}
