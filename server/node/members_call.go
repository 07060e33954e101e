package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterid"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/shard"
)

// A member whose flags list only itself founds a new cluster when it has lost its disk. Only its old cluster knows
// better, and so calls it (initialize_member.go). The same goes for a node with --init-alone.

const (
	// callTimeout is short, because the next call waits for the end of the last.
	callTimeout = time.Second
	// callsMax bounds the calls that a node has under way, and the nodes that call one member. Each call takes a
	// handshake, and a member may be silent because it is overloaded.
	callsMax = 4
	// In a cluster of more than promptCallNodesMax, a member whose connection is still open is called only after
	// unheardAfter. It is mostly just late. An empty store listens for longer than that (loneRounds).
	promptCallNodesMax = 7
)

// ErrSecondCluster means that the node is a cluster of its own, at the address of another cluster's member.
var ErrSecondCluster = errors.New("this member has founded a second cluster")

// MemberCall says that the caller's cluster has a member at the address that it calls.
type MemberCall struct {
	Cluster  shard.ClusterID
	Address  string // of the caller
	Majority bool   // its meta shard answers
	// Certified is set by the callee if the caller has a node's certificate, or needs none. Otherwise anybody may have
	// sent the call.
	Certified bool
}

// MemberCaller calls a member. The call returns at once. done is called exactly once, from any goroutine.
type MemberCaller interface {
	CallMember(address string, call MemberCall, timeout time.Duration, done func())
}

// callSilent calls the nodes that do not answer probes, and is repeated.
func (m *Members) callSilent() {
	n := m.node
	silent, _ := n.prober.unheardSince(n.cfg.Env.Now() - doubtAfter)
	all := n.addresses.Nodes()
	due := slices.DeleteFunc(callees(n.cfg.Identity.Node, all, silent), func(id shard.NodeID) bool {
		return m.cfg == nil && m.isSucceeded(id, silent)
	})
	if len(all) > promptCallNodesMax {
		unheard, _ := n.prober.unheardSince(n.cfg.Env.Now() - unheardAfter)
		due = slices.DeleteFunc(due, func(id shard.NodeID) bool {
			return n.prober.isConnected(id) && !slices.Contains(unheard, id)
		})
	}
	if len(due) > callsMax { // most nodes are silent, or this one is late
		due = slices.DeleteFunc(due, n.prober.isConnected)
		next, _ := slices.BinarySearch(due, m.lastCalled+1)
		due = slices.Concat(due[next:], due[:next])
	}
	for _, id := range due {
		if m.calling[id] || len(m.calling) == callsMax {
			continue
		}
		m.calling[id], m.lastCalled = true, id
		call := MemberCall{Cluster: n.cfg.Identity.Cluster, Address: n.cfg.Advertise, Majority: !n.CutOff()}
		n.cfg.MemberCaller.CallMember(n.Address(id), call, callTimeout, func() {
			n.queue.Submit(func() { delete(m.calling, id) })
		})
	}
	n.periodically(placement.ProbeInterval, m.callSilent)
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

// mayBeSecondCluster reports whether the node may have founded its cluster by accident. One of several nodes is no
// accident, and its address may have been reused.
func (m *Members) mayBeSecondCluster() bool {
	if m.cfg == nil {
		return m.node.cfg.InitAlone && len(m.node.others()) == 0
	}
	return m.cfg.Remote && len(m.Known()) == 1
}

// Called ends the node for good if it is the only member of its cluster, and another cluster that works has a member
// at its address. Clients would write to both. The store is kept, because it may have acknowledged writes. A call
// without a certificate is only logged.
func (m *Members) Called(call MemberCall) {
	n := m.node
	if !m.mayBeSecondCluster() || call.Cluster == n.cfg.Identity.Cluster || !call.Majority {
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
