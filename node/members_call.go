package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
)

// Members call the nodes that are silent, so that one which has lost its disk does not found a second cluster
// (join/member_call.go). A call ends only a cluster that the callee's flags have founded from an empty store
// (mayBeSecondCluster).

const (
	// callTimeout is short, because the next call waits for the end of the last.
	callTimeout = time.Second
	// callsMax bounds the calls that a node has under way, and the nodes that call one member. Each call takes a
	// handshake, and a member may be silent because it is overloaded.
	callsMax = 4
	// In a cluster of more than promptCallNodesMax, a member whose connection is still open is called only after
	// unheardAfter. It is mostly just late. An empty store listens for longer than that (join.loneRounds).
	promptCallNodesMax = 7
)

// ErrSecondCluster means that the node is a cluster of its own, at the address of another cluster's member.
var ErrSecondCluster = errors.New("this member has founded a second cluster")

// MemberCaller calls a member. The call returns at once. done is called exactly once, from any goroutine.
type MemberCaller interface {
	CallMember(address string, call join.MemberCall, timeout time.Duration, done func())
}

// callSilent calls the nodes that do not answer probes, and is repeated.
func (m *Members) callSilent() {
	n := m.node
	silent, _ := n.prober.UnheardSince(n.cfg.Env.Now() - doubtAfter)
	all := n.addresses.Nodes()
	due := slices.DeleteFunc(callees(n.cfg.Identity.Node, all, silent), func(id shard.NodeID) bool {
		return m.cfg == nil && (m.isSucceeded(id, silent) || !m.mayFoundAlone(id))
	})
	if len(all) > promptCallNodesMax {
		unheard, _ := n.prober.UnheardSince(n.cfg.Env.Now() - unheardAfter)
		due = slices.DeleteFunc(due, func(id shard.NodeID) bool {
			return n.prober.IsConnected(id) && !slices.Contains(unheard, id)
		})
	}
	if len(due) > callsMax { // most nodes are silent, or this one is late
		due = slices.DeleteFunc(due, n.prober.IsConnected)
		next, _ := slices.BinarySearch(due, m.lastCalled+1)
		due = slices.Concat(due[next:], due[:next])
	}
	for _, id := range due {
		if m.calling[id] || len(m.calling) == callsMax {
			continue
		}
		m.calling[id], m.lastCalled = true, id
		n.cfg.MemberCaller.CallMember(n.Address(id), m.callFor(id), callTimeout, func() {
			n.queue.Submit(func() { delete(m.calling, id) })
		})
	}
	n.periodically(placement.ProbeInterval, m.callSilent)
}

// callFor returns the call for a silent node. It claims a majority only once the node records have been read, because
// those may forbid the call (mayFoundAlone).
func (m *Members) callFor(id shard.NodeID) join.MemberCall {
	n := m.node
	call := join.MemberCall{Cluster: n.cfg.Identity.Cluster, Address: n.cfg.Advertise,
		Majority: !n.CutOff() && n.maintenance.nodeRecords.Load() != nil}
	call.Callee.Address = n.Address(id)
	r := m.Known()
	if listed := r.Find(id); listed != nil {
		call.Callee.Name, call.Callee.TokenDigest = listed.Name, join.ExpectedToken(listed, r, m.cfg)
	}
	return call
}

// mayFoundAlone reports whether a node may have --init-alone. Otherwise a process with that flag at its address is
// another one. A node that is newer than the records has just joined.
func (m *Members) mayFoundAlone(id shard.NodeID) bool {
	if records := m.node.maintenance.nodeRecords.Load(); records != nil {
		return slices.ContainsFunc(*records, func(r router.NodeRecord) bool { return r.ID == id && !r.Joins })
	}
	// The meta shard has not responded since the start, and may have no quorum. The node's own replica may know.
	v := m.node.cfg.Engine.NewView()
	defer v.Close()
	value, _, _, _ := v.Get(router.NodeKey(id), shard.MaxRevision)
	record, err := router.DecodeNodeRecord(value)
	return err != nil || !record.Joins
}

// callees returns the silent nodes that self calls, in the order of all. They are dealt out to the nodes that answer,
// each to callsMax of them. So while a majority answers, no node has more than callsMax.
func callees(self shard.NodeID, all, silent []shard.NodeID) (own []shard.NodeID) {
	callers := slices.DeleteFunc(slices.Clone(all), func(id shard.NodeID) bool { return slices.Contains(silent, id) })
	position := slices.Index(callers, self)
	for _, id := range all {
		if !slices.Contains(silent, id) {
			continue
		}
		if len(callers) <= callsMax || position%len(callers) < callsMax {
			own = append(own, id)
		}
		position += callsMax
	}
	return own
}

// isSucceeded reports whether a node that answers has the address of a silent one, as after a lost disk. Without a
// roster the silent one stays until it is decommissioned.
func (m *Members) isSucceeded(id shard.NodeID, silent []shard.NodeID) bool {
	n := m.node
	return n.Address(id) == n.cfg.Advertise || slices.ContainsFunc(n.addresses.Nodes(), func(other shard.NodeID) bool {
		return n.Address(other) == n.Address(id) && !slices.Contains(silent, other)
	})
}

// mayBeSecondCluster reports whether the node may have founded its cluster by accident: alone, from an empty store, and
// at this address. A cluster that has grown, has moved, or was restored from etcd's files is no accident. After its
// first start a restored member counts as Existing.
func (m *Members) mayBeSecondCluster() bool {
	if m.cfg == nil {
		return m.node.cfg.InitAlone && len(m.node.others()) == 0
	}
	foundedAlone := len(m.cfg.InitialCluster) == 1 && !m.cfg.Existing && m.cfg.Etcd == nil
	r := m.Known()
	return m.cfg.Remote && foundedAlone && len(r) == 1 && memberAt(r, m.node.cfg.Advertise) != nil
}

// Called ends the node for good if it is the only member of its cluster, and another cluster that works lists it as a
// member. Clients would write to both. The store is kept, because it may have acknowledged writes. A call without a
// certificate is only logged.
func (m *Members) Called(call join.MemberCall) {
	n := m.node
	if !m.mayBeSecondCluster() || call.Cluster == n.cfg.Identity.Cluster || !call.Majority ||
		!call.Concerns(m.cfg, n.cfg.Advertise) {
		return
	}
	if own := n.cfg.Identity.Cluster; clusterid.IsFork(own) || clusterid.Succeeds(call.Cluster, own) {
		return // neither is --force-new-cluster
	}
	if !call.Certified {
		n.log.Error("another cluster claims to have a member at this address; if that is true, this member has " +
			"bootstrapped a second cluster: stop it, move its data directory away, and restart it")
		return
	}
	err := fmt.Errorf("%w: cluster %v, which has quorum at %s, has a member at this address. To rejoin that cluster, "+
		"move the data directory away and restart. To keep this cluster, remove the member from that one and see "+
		"`kiloraft debug accept-loss --help`", ErrSecondCluster, call.Cluster, call.Address)
	n.queue.Submit(func() { takeOutOfService(n.cfg.Engine, err, n.cfg.Stop, n.log) })
}
