package driver

// The driver reports the events of nodes and pins, because it sees every change of their records, whoever has made it.
// A new driver cannot tell what has changed just before its first read, so that event is lost.

import (
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/router"
)

// reportChanges reports how the records that were just read differ from the last ones.
func (d *Driver) reportChanges(nodes []router.NodeRecord, set *pins.Set) {
	if !d.recordsRead.once {
		return
	}
	for i := range nodes {
		if record := &nodes[i]; record.State != d.nodes.get(record.ID).record.State {
			d.report(catalog.ClusterEvent{Kind: catalog.EventState, Node: record.ID, State: record.State})
		}
	}
	if set.Equal(d.pins) {
		return
	}
	for _, pin := range d.pins.All() {
		if set.Find(pin.Prefix) == nil {
			d.report(catalog.ClusterEvent{Kind: catalog.EventUnpinned, Pin: pin})
		}
	}
	for _, pin := range set.All() {
		if !d.pins.Has(pin) {
			d.report(catalog.ClusterEvent{Kind: catalog.EventPinned, Pin: pin})
		}
	}
}

// reportDeaths reports the nodes that have become dead since the last decision.
func (d *Driver) reportDeaths(now time.Duration) {
	for _, id := range d.nodes.ids() {
		n := d.nodes.byID[id]
		dead := n.isExpected() && d.isDead(n, now)
		if dead && !n.reportedDead {
			d.report(catalog.ClusterEvent{Kind: catalog.EventDead, Node: id})
		}
		n.reportedDead = dead
	}
}
