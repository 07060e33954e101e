package node

import (
	"math"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/crossing"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/shard/shardevent"
)

// stepTimeout bounds a membership change, a split, a merge or a transfer at a shard's leader.
const stepTimeout = 10 * time.Second

// descriptorChanged updates the directory, and starts placement when this node becomes the
// leader of the meta shard.
func (n *Node) descriptorChanged(d shard.Descriptor, leading bool, term uint64) {
	n.directoryUpdater.DescriptorChanged(d, leading, term)
	if d.ID == shard.MetaID {
		n.policy.metaLoaded()
	}
	if d.ID == shard.MetaID && leading {
		n.driver.Start(term)
	}
}

// StoresShardEvents reports whether the cluster's version keeps splits, merges and moves in the meta shard.
func (n *Node) StoresShardEvents() bool { return n.gate().IsActive(clusterversion.V15) }

// UnstoredShardEvents returns the events that this node has yet to store there, the oldest first.
func (n *Node) UnstoredShardEvents() []shardevent.Event { return n.shardEvents.Unstored() }

// StoresClusterEvents reports whether the cluster's version keeps the events of nodes and pins in the meta shard.
func (n *Node) StoresClusterEvents() bool { return n.gate().IsActive(clusterversion.V16) }

// addClusterEvent drops an event until the cluster's version stores it.
func (n *Node) addClusterEvent(e catalog.ClusterEvent) {
	if n.StoresClusterEvents() {
		n.clusterEvents.Add(e)
	}
}

func newEventWriter[E any](n *Node, ring *catalog.EventRing[E], mayStore func() bool) *driver.EventWriter[E] {
	return driver.NewEventWriter(driver.EventWriterConfig[E]{Env: n.cfg.Env, Queue: n.queue, Ring: ring,
		Catalog: n.maintenance.catalog, MayStore: mayStore, UnixNow: n.cfg.UnixNow, Logger: n.cfg.Logger})
}

// supervisePlacement stops placement when this node no longer leads the meta shard. Until
// the next check two drivers may be running. That is safe, because every step names the
// epoch that it is for.
func (n *Node) supervisePlacement() {
	if meta, here := n.store.Replica(shard.MetaID); here {
		if l := meta.Leadership(); l.Leading {
			n.driver.Start(l.Term)
		} else {
			n.driver.Stop(l.Term)
		}
	} else {
		n.driver.Stop(math.MaxUint64) // the replica was removed, perhaps while it led
	}
	n.quotas.tick() // it follows the same leadership, and so needs no timer of its own
	n.arbiter.tick()
	n.periodically(supervisionInterval, n.supervisePlacement)
}

// driverCluster implements driver.Cluster.
type driverCluster Node

// Quiet implements driver.Cluster.
func (c *driverCluster) Quiet() bool { return c.host.Quiet() }

// PinsBind implements driver.Cluster.
func (c *driverCluster) PinsBind() bool { return (*Node)(c).pinsBind() }

// RecordsVersion implements driver.Cluster.
func (c *driverCluster) RecordsVersion() uint64 { return (*Node)(c).metaVersion() }

// metaVersion returns a number that changes with every change of the meta shard's records, as far as this node's
// replica of it knows. It returns 0 if there is no replica, or if it does not hear its leader.
func (n *Node) metaVersion() uint64 {
	r, here := n.store.Replica(shard.MetaID)
	if !here {
		return 0
	}
	s := r.Group().Status()
	if s.Err != nil || s.LeaderNode == 0 {
		return 0
	}
	return s.Applied
}

// Reports asks all known nodes at the same time.
func (c *driverCluster) Reports(only []shard.ID, limits map[shard.NodeID]uint64, done func([]driver.Report)) {
	query := ReportQuery{Replicas: true, Shards: only, LeadingOnly: true}
	if (*Node)(c).gate().IsActive(clusterversion.V15) {
		query.SnapshotLimits = make(map[uint64]uint64, len(limits))
		for id, bytes := range limits { //order-free: copied to a map
			query.SnapshotLimits[uint64(id)] = bytes
		}
	}
	(*Node)(c).pollNodes(query, func(reports []driver.Report) {
		c.prober.AddSlowSyncs(c.cfg.Identity.Node, reports)
		done(reports)
	})
}

// pollNodes asks all nodes, and passes on the reports of those that answer.
func (n *Node) pollNodes(query ReportQuery, done func([]driver.Report)) {
	reports := []*pb.NodeReportResponse{n.Report(query)}
	n.askForReports(n.others(), query, within(reportTimeout), func(_ shard.NodeID, r *pb.NodeReportResponse, err error) {
		// A node that the others refuse is as good as silent.
		if err == nil && n.gate().State().CheckPeer(api.ToClusterVersions(r.Node.ClusterVersions)) == nil {
			reports = append(reports, r)
		}
	}, func() { done(toReports(reports)) })
}

// toReports converts the reports of one poll. A replica that its node cannot set aside does not count as outvoted: its
// removal would cost the shard a vote, and the node could take no new replica.
func toReports(responses []*pb.NodeReportResponse) (reports []driver.Report) {
	kept := map[shard.ID][]shard.ReplicaID{}
	for _, r := range responses {
		reports = append(reports, toReport(r))
		for _, info := range r.Replicas {
			if id := shard.ID(info.Shard); info.CannotSetAside {
				kept[id] = append(kept[id], shard.ReplicaID(info.Replica))
			}
		}
	}
	for _, report := range reports {
		for _, r := range report.Replicas {
			for i, p := range r.Progress {
				r.Progress[i].Outvoted = p.Outvoted && !slices.Contains(kept[r.Descriptor.ID], p.Replica)
			}
		}
	}
	return reports
}

// toReport converts a node's report for the driver. It leaves out replicas that are not
// initialized and those whose descriptor does not decode.
func toReport(r *pb.NodeReportResponse) driver.Report {
	out := driver.Report{Node: shard.NodeID(r.GetNode().GetId()), ReplicaCount: int(r.GetNode().GetShards()),
		Stopping: r.GetStopping(), Indexing: r.GetIndexing(), IdleSince: r.GetIdleSince(),
		Capacity: r.GetNode().GetCapacityBytes(), Available: r.GetNode().GetAvailableBytes(), StoreBytes: r.GetNode().GetBytes(), Processors: ToProcessors(r.GetNode().GetProcessors())}
	out.Locality = shard.Locality(r.GetNode().GetLocality())
	for _, peer := range r.SlowPeers {
		out.SlowPeers = append(out.SlowPeers, driver.SlowPeer{Node: shard.NodeID(peer.Node), ThinLink: peer.ThinLink,
			Since: time.Duration(peer.Seconds * float64(time.Second))})
	}
	out.RoundTrips = make(map[shard.NodeID]time.Duration, len(r.RoundTrips))
	for _, peer := range r.RoundTrips {
		out.RoundTrips[shard.NodeID(peer.Node)] = time.Duration(peer.Nanoseconds)
	}
	out.Replicas = slices.Grow(out.Replicas, len(r.Replicas))
	for _, info := range r.Replicas {
		d, err := api.ToDescriptor(info.Descriptor_)
		if err != nil {
			continue
		}
		rep := driver.ReplicaReport{Descriptor: d, Term: info.Term, Leading: info.Leading, Commit: info.Commit, Bytes: info.Bytes, Restoring: info.Restoring,
			Load: placement.Load{Reads: info.ReadsPerSecond, Writes: info.WritesPerSecond,
				ExtraReads: info.ExtraReadsPerSecond},
			SplitKey: info.SplitKey, SplitReason: info.SplitReason, WorkerBusy: info.WorkerBusy}
		rep.BytesWritten = info.BytesWrittenPerSecond
		rep.Crossings = crossing.Report{Verdict: crossing.Verdict(info.CrossingVerdict), Start: info.CrossingStart,
			End: info.CrossingEnd, LoadSplitKey: info.LoadSplitKey}
		size := info.GetSnapshotSize()
		rep.Snapshot = placement.SnapshotSize{Bytes: api.SnapshotBytes(info, r.GetNode()), SplitKey: size.GetSplitKey(),
			Refusal: size.GetSplitRefusal(), Measuring: size.GetMeasuring()}
		rep.Progress = slices.Grow(rep.Progress, len(info.Progress))
		for _, p := range info.Progress {
			rep.Progress = append(rep.Progress, placement.Progress{Replica: shard.ReplicaID(p.Replica), Match: p.Match, Active: p.Active, Snapshot: p.Snapshot,
				SnapshotBytes: p.SnapshotBytes,
				Quarantined:   p.Quarantine != 0, Outvoted: quarantine.Level(p.Quarantine) == quarantine.Outvoted})
		}
		out.Replicas = append(out.Replicas, rep)
	}
	return out
}

// ToProcessors converts what a node reports of its processors.
func ToProcessors(p *pb.Processors) placement.Processors {
	return placement.Processors{Count: p.GetCount(), Used: p.GetUsed(), Idle: p.GetIdle(), IdlestWorker: p.GetIdlestWorker(),
		Latest: p.GetLatest()}
}

// The following methods ask the shard's leader, which is on the given node. They call this
// node's own methods directly.

// ChangeMembership implements driver.Cluster.
func (c *driverCluster) ChangeMembership(node shard.NodeID, m shard.MembershipChange, done func(shard.Descriptor, error)) {
	n := (*Node)(c)
	if node == n.cfg.Identity.Node {
		n.ChangeMembership(m, done)
		return
	}
	n.cfg.Peers.ChangeMembership(n.addresses.Lookup(node), m, stepTimeout, done)
}

// SplitShard implements driver.Cluster.
func (c *driverCluster) SplitShard(node shard.NodeID, q shard.SplitRequest, done func(after []shard.Descriptor, err error)) {
	n := (*Node)(c)
	if node == n.cfg.Identity.Node {
		n.SplitShard(q, done)
		return
	}
	n.cfg.Peers.SplitShard(n.addresses.Lookup(node), q, stepTimeout, done)
}

// MergeShards implements driver.Cluster. The router finds the leader.
func (c *driverCluster) MergeShards(merge shard.Command, done func(shard.Descriptor, error)) {
	c.router.Do(merge, stepTimeout, func(res shard.Result, err error) {
		if err != nil {
			done(shard.Descriptor{}, err)
			return
		}
		done(shard.DecodeReplicatedDescriptor(res.Value))
	})
}

// TransferLeadership implements driver.Cluster.
func (c *driverCluster) TransferLeadership(node shard.NodeID, id shard.ID, target shard.ReplicaID, done func(error)) {
	n := (*Node)(c)
	if node == n.cfg.Identity.Node {
		n.TransferLeadership(id, target, done)
		return
	}
	n.cfg.Peers.TransferLeadership(n.addresses.Lookup(node), id, target, stepTimeout, done)
}

// GiveUp implements driver.Cluster.
func (c *driverCluster) GiveUp(id shard.ID, r shard.Replica) { c.host.GiveUp(id, r) }

// RemoveAbsorbed implements driver.Cluster.
func (c *driverCluster) RemoveAbsorbed(id shard.ID, r shard.Replica) { c.host.RemoveAbsorbed(id, r) }
