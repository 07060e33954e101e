package node

import (
	"errors"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// The roster has each member's step in the takeover of etcd's data directories. Package takeover has the order.

var errOtherEtcdData = errors.New("snap/db is etcd's database, but the cluster was not founded from it: etcd has " +
	"run since, or a snapshot was restored. To take etcd's data over, stop all members and remove member/kiloraft " +
	"on each, which drops what was written to Kiloraft. To keep Kiloraft's data, remove this member's data directory")

// Hold returns a shard.NoClusterError while the member must not serve etcd's clients: until it knows that no takeover
// is under way.
func (m *Members) Hold() error {
	switch r := m.Known(); {
	case m.cfg == nil || m.isReady():
		return nil
	case r == nil:
		return &shard.NoClusterError{WaitsFor: "the list of members"}
	case m.cfg.Etcd != nil || r.IsTakingOver():
		return &shard.NoClusterError{WaitsFor: "all members to take etcd's data over; their logs have the progress"}
	}
	return nil
}

// hasOtherEtcdData reports whether the member has files of etcd that its entry does not expect.
func (m *Members) hasOtherEtcdData(self *catalog.Member) bool {
	return m.cfg.Etcd != nil && !m.fenced.Load() && (self == nil || self.EtcdDigest != m.cfg.Etcd.Digest)
}

// TakeoverStep returns what this member has to do next, as far as it knows.
func (m *Members) TakeoverStep() catalog.TakeoverStep {
	if self := m.Known().Find(m.node.cfg.Identity.Node); self != nil && !m.hasOtherEtcdData(self) {
		return self.Takeover
	}
	return catalog.TakenOver
}

// EndLoad records that the cluster has all of etcd's data.
func (m *Members) EndLoad(done func(catalog.Roster, error)) {
	m.change(func(r catalog.Roster) (catalog.Roster, error) {
		for i := range r {
			if r[i].Takeover != catalog.TakenOver {
				r[i].Takeover = catalog.Fences
			}
		}
		return r, nil
	}, done)
}

// EndFence records that etcd cannot start on this member's data directory any more.
func (m *Members) EndFence(done func(catalog.Roster, error)) {
	m.fenced.Store(true)
	m.change(func(r catalog.Roster) (catalog.Roster, error) {
		if self := r.Find(m.node.cfg.Identity.Node); self != nil {
			self.Takeover, self.EtcdDigest = catalog.TakenOver, 0
		}
		return r, nil
	}, done)
}
