package sim

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var readinessScenarios = addScripts(map[string]scripted{
	"ReadyOnceCaughtUp":      {script: readyOnceCaughtUp, adjust: withProductionTimeouts},
	"ReadyAfterAllRestart":   {script: readyAfterAllRestart, adjust: quietly(3)},
	"ReportsOnOwnShards":     {script: reportsOnOwnShards, adjust: quietly(5)},
	"StalledOnAFullDisk":     {script: stalledOnAFullDisk, adjust: noLoad},
	"UnreadyOnceCutOff":      {script: unreadyOnceCutOff, adjust: quietly(3)},
	"UnreadyWithoutAPath":    {script: unreadyWithoutAPath, adjust: quietly(5)},
	"ReadyThroughMinorFault": {script: readyThroughMinorFaults, adjust: quietly(3)},
})

func TestReadiness(t *testing.T) {
	cputest.Long(t)
	runScripts(t, readinessScenarios)
}

func withProductionTimeouts(cfg *Config) {
	cfg.Relays, cfg.Raft = true, &node.RaftConfig{Workers: 1, SupportDuration: 2 * time.Second}
}

func quietly(nodes int) func(*Config) {
	return func(cfg *Config) {
		noLoad(cfg)
		withProductionTimeouts(cfg)
		cfg.Nodes = nodes
	}
}

// whyUnready returns what a probe would get that does not make the node ask anybody.
func whyUnready(n *Node) error {
	if !n.Serving() {
		return errors.New("it does not run")
	}
	return errors.Join(n.node.CheckStanding(), n.node.CatchUp().Check())
}

// untilAllReady returns the meta shard's leader, and two other nodes.
func untilAllReady(s *Script) (leader, a, b *Node) {
	s.Until("all nodes are ready", func() bool {
		unready := func(n *Node) bool { return whyUnready(n) != nil }
		return s.Leader(shard.MetaID) != nil && !slices.ContainsFunc(s.run.cluster.nodes, unready)
	})
	leader = s.Leader(shard.MetaID)
	a = s.otherNode(leader)
	return leader, a, s.otherNode(leader, a)
}

func requireReadyFor(s *Script, d time.Duration, nodes ...*Node) {
	for end := s.run.loop.now + d; s.run.loop.now < end; s.Sleep(20 * time.Millisecond) {
		for _, n := range nodes {
			s.Require(whyUnready(n) == nil, "%s is not ready: %v", n.Name, whyUnready(n))
		}
	}
}

// readyOnceCaughtUp lets a node miss writes, which go on all the time.
func readyOnceCaughtUp(s *Script) {
	s.Sleep(3 * time.Second)
	for _, absence := range []func(*Node){
		func(n *Node) { n.Crash(false, 0); s.Sleep(4 * time.Second); n.Start() },
		func(n *Node) { s.Pause(n, 6*time.Second); s.Sleep(6*time.Second - time.Millisecond) },
	} {
		leader, absent, _ := untilAllReady(s)
		absence(absent)
		missed := make(map[shard.ID]uint64)
		for _, r := range leader.store().Replicas() {
			missed[r.Group().Status().Shard] = r.Group().Status().Commit
		}
		s.Until("the node is ready", func() bool { return whyUnready(absent) == nil })
		s.Sleep(100 * time.Millisecond) // until its groups have published their status
		for _, r := range absent.store().Replicas() {
			status := r.Group().Status()
			s.Require(status.Last >= missed[status.Shard], "a ready node has %+v, and missed %v", status, missed)
		}
	}
	requireReadyFor(s, 6*time.Second, s.run.cluster.nodes...)
}

// readyAfterAllRestart starts the nodes one after the other, each when the last has nothing to catch up with.
func readyAfterAllRestart(s *Script) {
	s.Sleep(5 * time.Second)
	for _, n := range s.run.cluster.nodes {
		n.Crash(false, 0)
	}
	for i, n := range s.run.cluster.nodes {
		n.Start()
		s.Until("the node runs", n.Serving)
		s.Require(n.node.CatchUp().Check() != nil, "%s has caught up without asking", n.Name)
		s.Until("the node has caught up", func() bool { return n.node.CatchUp().Check() == nil })
		s.Require(i > 0 || whyUnready(n) != nil, "a node is ready without a majority")
	}
	untilAllReady(s)
}

// stalledOnAFullDisk restarts a node that its shards go on without.
func stalledOnAFullDisk(s *Script) {
	x := newDiskUser(s)
	full := x.nodes[0]
	x.setFree(reserveBytes)
	x.expect("one disk is full", true, true)
	full.Crash(false, 0)
	s.Sleep(time.Second)
	full.Start()
	s.Sleep(8 * time.Second)
	x.expect("its node has restarted", true, true)
	s.Sleep(15 * time.Second)
	s.Require(errors.Is(whyUnready(full), describe.ErrStalled), "a node with a full disk says: %v", whyUnready(full))
	x.setFree(roomyBytes)
	untilAllReady(s)
}

// unreadyOnceCutOff cuts a node off that leads a shard. Clients still reach it, and one has a watch there.
func unreadyOnceCutOff(s *Script) {
	s.Sleep(5 * time.Second)
	leader, a, b := untilAllReady(s)
	for _, d := range s.run.cluster.descriptors[1:] {
		s.TransferLeader(d.ID, a)
	}
	s.Fill(shard.UserSpan())
	events := s.run.workload.clients[0].watch(router.WatchOptions{Span: shard.UserSpan()}, func() {})
	s.Sleep(s.run.loop.between(2*time.Second, 3*time.Second)) // the groups fall asleep
	s.Partition(a.Name, leader.Name, 8*time.Second)
	s.Partition(a.Name, b.Name, 8*time.Second)
	requireReadyFor(s, 3500*time.Millisecond, leader, a, b)
	closed := events.closed
	s.DeleteAll(shard.UserSpan())
	requireReadyFor(s, 2*time.Second, leader, b) // its clock may be slow
	s.Require(a.node.CheckStanding() != nil, "a node is ready 5 s after it was cut off")
	s.Require(events.closed > closed, "a watch has stayed with that node")
	events.watch.Cancel(context.Canceled)
	untilAllReady(s)
}

// unreadyWithoutAPath leaves a node only its link to the meta shard's leader, which reaches another leader by a relay.
func unreadyWithoutAPath(s *Script) {
	s.Sleep(10 * time.Second)
	leader, _, _ := untilAllReady(s)
	var far *Node
	s.Until("another node leads a shard", func() bool {
		for _, n := range s.run.cluster.nodes {
			if n != leader && n.node.Report(node.ReportQuery{LeadingOnly: true}).Node.Leaders > 0 {
				far = n
			}
		}
		return far != nil
	})
	lonely := s.otherNode(leader, far)
	for _, n := range s.run.cluster.nodes {
		if n != leader && n != lonely {
			s.Partition(lonely.Name, n.Name, 12*time.Second)
		}
	}
	s.Partition(leader.Name, far.Name, 12*time.Second)
	requireReadyFor(s, 11*time.Second, leader)
	s.Require(lonely.node.Partitioned() && lonely.node.CheckStanding() != nil, "a node without a path is ready")
	untilAllReady(s)
}

func readyThroughMinorFaults(s *Script) {
	s.Sleep(5 * time.Second)
	leader, a, b := untilAllReady(s)
	s.Partition(leader.Name, a.Name, 7*time.Second)
	requireReadyFor(s, 20*time.Second, leader, a, b) // until the paths are direct again
	leader, a, b = untilAllReady(s)
	leader.Crash(false, time.Minute)
	requireReadyFor(s, 12*time.Second, a, b)
	leader.Start()
	untilAllReady(s)
}

// reportsOnOwnShards compares what a starting node is told with all that the others could tell.
func reportsOnOwnShards(s *Script) {
	untilAllReady(s)
	leftOut := 0
	for _, asker := range s.run.cluster.nodes {
		filter := &pb.ShardFilter{Nodes: []uint64{uint64(asker.ID)}, Shards: []uint64{uint64(shard.MetaID)}}
		isOwn := func(r *pb.Replica) bool { return r.Node == uint64(asker.ID) }
		for _, n := range s.run.cluster.nodes {
			told := map[uint64]bool{}
			for _, r := range n.node.Report(node.ReportQuery{Replicas: true, Filter: filter}).Replicas {
				told[r.Shard] = true
			}
			for _, r := range n.node.Report(node.ReportQuery{Replicas: true}).Replicas {
				want := r.Shard == uint64(shard.MetaID) || slices.ContainsFunc(r.Descriptor_.GetReplicas(), isOwn)
				s.Require(told[r.Shard] == want, "%s tells %s of shard %d: %v", n.Name, asker.Name, r.Shard, !want)
				if !want {
					leftOut++
				}
			}
		}
	}
	s.Require(leftOut > 0, "all nodes have all shards")
}
