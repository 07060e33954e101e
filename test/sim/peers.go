package sim

import (
	"context"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// rpc calls the node at an address. serve runs there as a step; it calls answer once, with a
// function that runs on n. If nothing arrives within timeout, lost runs instead. The call may
// have been carried out nevertheless.
func (n *Node) rpc(address string, timeout time.Duration, serve func(callee *Node, answer func(func())), lost func(error)) {
	n.rpcToAny(address, timeout, func(callee *Node, answer func(func())) {
		if callee.Serving() {
			serve(callee, answer)
		}
	}, lost)
}

// rpcToAny is rpc to a node that may have no identity yet.
func (n *Node) rpcToAny(address string, timeout time.Duration, serve func(callee *Node, answer func(func())), lost func(error)) {
	net, env := n.cluster.net, n.env
	over := false
	end := func(step func()) func() {
		return func() {
			if !over {
				over = true
				step()
			}
		}
	}
	env.after(timeout, "ask: timeout", end(func() { lost(context.DeadlineExceeded) }))
	callee := net.nodeAt(address)
	if callee == nil {
		env.after(net.latency(), "ask: refused", end(func() { lost(errRefused) }))
		return
	}
	if net.streamBlocked(n.Name, callee.Name) {
		return
	}
	there := callee.env
	there.after(net.latency()+net.exchangeLag(1, n.Name, callee.Name), "asked", func() {
		if callee.env != there || (!callee.Serving() && callee.initializer == nil) { // it has ended, or is about to
			return
		}
		serve(callee, func(step func()) {
			if !net.streamBlocked(n.Name, callee.Name) {
				env.after(net.latency()+net.exchangeLag(1, n.Name, callee.Name), "answered", end(step))
			}
		})
	})
}

// peerCalls replaces the gRPC connection between nodes.
type peerCalls Node

var (
	_ node.Peers      = (*peerCalls)(nil)
	_ join.Introducer = (*peerCalls)(nil)
)

// Introduce implements node.Peers and join.Introducer.
func (p *peerCalls) Introduce(address string, timeout time.Duration, done func(join.Introduction, error)) {
	(*Node)(p).rpcToAny(address, timeout, func(callee *Node, answer func(func())) {
		var said join.Introduction
		if callee.Serving() {
			said = callee.node.Introduce()
		} else {
			said = callee.initializer.Introduce()
		}
		answer(func() { done(said, nil) })
	}, func(err error) { done(join.Introduction{}, err) })
}

// CallMember implements node.MemberCaller.
func (p *peerCalls) CallMember(address string, call join.MemberCall, timeout time.Duration, done func()) {
	(*Node)(p).rpcToAny(address, timeout, func(callee *Node, answer func(func())) {
		if call.Certified = true; callee.Serving() {
			callee.node.Members().Called(call)
		} else {
			callee.initializer.Called(call)
		}
		answer(done)
	}, func(error) { done() })
}

// Join implements join.Introducer.
func (p *peerCalls) Join(member, advertise string, token uint64, timeout time.Duration, done func(join.Membership, error)) {
	(*Node)(p).rpc(member, timeout, func(callee *Node, answer func(func())) {
		callee.node.Admit(advertise, token, func(m join.Membership, err error) { answer(func() { done(m, err) }) })
	}, func(err error) { done(join.Membership{}, err) })
}

// Report implements node.Peers.
func (p *peerCalls) Report(address string, q node.ReportQuery, timeout time.Duration, done func(*pb.NodeReportResponse, error)) {
	(*Node)(p).rpc(address, timeout, func(callee *Node, answer func(func())) {
		if q.Differences != nil {
			p.cluster.arbiterPolls++
		}
		if q.Quotas != nil {
			p.cluster.quotaPolls++
		}
		r := callee.node.Report(q)
		answer(func() { done(r, nil) })
	}, func(err error) { done(nil, err) })
}

// ChangeMembership implements node.Peers.
func (p *peerCalls) ChangeMembership(address string, m shard.MembershipChange, timeout time.Duration, done func(shard.Descriptor, error)) {
	(*Node)(p).rpc(address, timeout, func(callee *Node, answer func(func())) {
		callee.node.ChangeMembership(m, func(d shard.Descriptor, err error) { answer(func() { done(d, err) }) })
	}, func(err error) { done(shard.Descriptor{}, err) })
}

// SplitShard implements node.Peers.
func (p *peerCalls) SplitShard(address string, q shard.SplitRequest, timeout time.Duration, done func(after []shard.Descriptor, err error)) {
	(*Node)(p).rpc(address, timeout, func(callee *Node, answer func(func())) {
		callee.node.SplitShard(q, func(after []shard.Descriptor, err error) { answer(func() { done(after, err) }) })
	}, func(err error) { done(nil, err) })
}

// TransferLeadership implements node.Peers.
func (p *peerCalls) TransferLeadership(address string, id shard.ID, target shard.ReplicaID, timeout time.Duration, done func(error)) {
	(*Node)(p).rpc(address, timeout, func(callee *Node, answer func(func())) {
		callee.node.TransferLeadership(id, target, func(err error) { answer(func() { done(err) }) })
	}, done)
}

// RefreshPolicy implements node.Peers.
func (p *peerCalls) RefreshPolicy(address string, cluster shard.ClusterID, id shard.NodeID, timeout time.Duration, done func(error)) {
	(*Node)(p).rpc(address, timeout, func(callee *Node, answer func(func())) {
		callee.node.Policy().Refresh(cluster, id, func(err error) { answer(func() { done(err) }) })
	}, done)
}

// reaches reports whether the node knows the address of another one. If so, the other one learns
// where this one is, as from a peer handshake.
func (n *Node) reaches(id shard.NodeID) bool {
	name := n.cluster.nodeName(id)
	if name == "" {
		return false
	}
	other := n.cluster.nodeNamed(name)
	if n.book.Lookup(id) != other.Address {
		return false
	}
	if other.Serving() && other.book.Lookup(n.ID) != n.Address {
		self := map[shard.NodeID]storage.NodeAddress{n.ID: {Address: n.Address, Incarnation: n.incarnation}}
		other.env.after(n.cluster.net.latency(), "handshake", func() { _, _ = other.book.Learn(self) }) // a failed store ends the node
	}
	return true
}
