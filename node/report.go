package node

import (
	"errors"
	"slices"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
)

// ReportQuery selects what a report contains besides the node itself.
type ReportQuery struct {
	Replicas    bool
	Shards      []shard.ID // with Replicas: only those of these shards; empty: all
	Key         []byte     // with Replicas: only that of the shard with this full key; empty: all
	LeadingOnly bool       // with Replicas: not those that follow a leader, unless they have stopped or differ from it
	Count       bool       // with Replicas: count the keys of some small shards, which reads the disk
	// Stopping: the node that asks is about to stop, and looks for nodes that take its leaders. It
	// gets no leaders from now on. 0: it does not stop.
	Stopping shard.NodeID
	// OperatorActed: the node that asks has just recorded an operation, or changed a border.
	OperatorActed bool
	// Revisions asks a node with leaders to try whether it gets a revision. That takes time, so Report does not do it.
	Revisions bool
	// Placement adds the state of the placement driver, if it runs on this node.
	Placement bool
	// ExplainShard or ExplainNode, with Placement, selects what Explain adds.
	ExplainShard shard.ID
	ExplainNode  shard.NodeID
	// Quotas asks for the node's ID and its tallies, in place of all else.
	Quotas *pb.QuotaPoll
	// Certificates adds those of the node's ports. It needs cluster version 16.
	Certificates bool
	// Differences are those of the node whose Arbiter asks.
	Differences *pb.Differences
	// Filter, with Replicas, leaves out the shards that it does not select; nil: none.
	Filter *pb.ShardFilter
	// SnapshotLimits are placement.Plan.SnapshotLimits, by node ID. The node keeps them unless there are none.
	SnapshotLimits map[uint64]uint64
}

// countedReplicasMax bounds the replicas whose keys are counted for one report. The keys of others are
// estimated. Otherwise a report on thousands of shards that are being written would read them all.
const countedReplicasMax = 64

// indexingKeysMin is the number of keys without an index of counts from which a node asks for no leaders. Fewer are indexed in a
// quarter of a second.
const indexingKeysMin = 250_000

// isPoll reports whether the placement driver or an arbiter asks. They need no metrics, some of which visit every replica.
func (q *ReportQuery) isPoll() bool { return (q.LeadingOnly && !q.Placement) || q.Differences != nil }

// selection returns a function that reports whether the query asks for a replica.
func (q *ReportQuery) selection(a *Arbiter) func(*replica.Replica, *raftgroup.Status) bool {
	if !q.Replicas {
		return func(*replica.Replica, *raftgroup.Status) bool { return false }
	}
	ids := make(map[shard.ID]bool, len(q.Shards))
	for _, id := range q.Shards {
		ids[id] = true
	}
	passes := shardFilter(q.Filter)
	return func(r *replica.Replica, s *raftgroup.Status) bool {
		if (len(ids) > 0 && !ids[s.Shard]) || !passes(r, s.Shard) {
			return false
		}
		if len(q.Key) > 0 {
			if state, ok := r.State(); !ok || !state.Descriptor.Span.Contains(q.Key) {
				return false
			}
		}
		return !q.LeadingOnly || s.Leading || s.LeaderNode == 0 || s.Err != nil || r.Differs() ||
			a.levelOf(r) != quarantine.Trusted
	}
}

func shardFilter(f *pb.ShardFilter) func(*replica.Replica, shard.ID) bool {
	listed := slices.Sorted(slices.Values(f.GetShards()))
	isWanted := func(member shard.Replica) bool { return slices.Contains(f.Nodes, uint64(member.Node)) }
	return func(r *replica.Replica, id shard.ID) bool {
		if _, ok := slices.BinarySearch(listed, uint64(id)); ok || f == nil {
			return true
		}
		state, ok := r.State()
		return ok && slices.ContainsFunc(state.Descriptor.Replicas, isWanted)
	}
}

// considered returns the replicas that a report looks at: all, because it has totals. Placement needs no totals, and asks
// for leaders of a few shards often.
func (n *Node) considered(q *ReportQuery) (some []*replica.Replica) {
	if !q.isPoll() || len(q.Shards) == 0 {
		return n.store.Replicas()
	}
	for _, id := range q.Shards {
		if r, here := n.store.Replica(id); here {
			some = append(some, r)
		}
	}
	return some
}

// Report returns what this node knows of itself and, if the query says so, of its replicas.
func (n *Node) Report(q ReportQuery) *pb.NodeReportResponse {
	if q.Quotas != nil {
		return n.quotas.answer(q.Quotas)
	}
	if q.Stopping != 0 {
		n.driver.NodeStops(q.Stopping)
	}
	if q.Differences != nil {
		n.arbiter.hear(q.Differences)
	}
	if q.OperatorActed {
		n.driver.OperatorActed()
	}
	if len(q.SnapshotLimits) > 0 {
		n.disks.snapshotLimits.Store(new(q.SnapshotLimits))
	}
	id, engine, stalled := n.cfg.Identity, n.disks.figures(), n.cfg.Engine.DiskStall() > 0
	report := &pb.NodeReportResponse{ClusterId: id.Cluster[:], Node: n.nodeInfo(engine), SlowPeers: n.prober.SlowPeers(),
		Stopping: n.stopping.Load() || stalled || n.disks.spared.Load(), Indexing: n.store.UnindexedKeys() > indexingKeysMin}
	report.RoundTrips = n.prober.RoundTrips()
	if q.Certificates {
		view, _ := n.policy.View()
		report.Certificates = &pb.NodeCertificates{Live: true, PolicyRevision: view.Policy().Revision,
			Ports: n.cfg.Certificates()}
	}
	report.ReplicasSetting = uint32(n.members.replicas())
	if !q.isPoll() {
		n.addMetrics(report.Node, engine)
	}
	if !n.processors.limit() { // reads wake no replica, and shards may have to be split because of them
		report.IdleSince = n.host.IdleSince()
	}
	report.Node.Shards = uint64(len(n.store.Replicas()))
	wanted, counted := q.selection(n.arbiter), 0
	for _, r := range n.considered(&q) {
		status := r.Group().Status()
		report.Node.LogBytes += uint64(max(0, status.LogBytes))
		if status.Leading {
			report.Node.Leaders++
		}
		if wanted(r, &status) {
			if q.Count && !stalled && counted < countedReplicasMax && r.Count() {
				counted++
			}
			info := describeReplica(r, &status)
			info.Node = uint64(id.Node)
			n.arbiter.describe(info, r)
			if status.Leading {
				n.describeLoad(info, r)
				info.OldParts = describeOldParts(r.OldParts())
				info.Sweeps = describeSweeps(r.Sweeps())
			}
			report.Replicas = append(report.Replicas, info)
		}
	}
	if q.Placement {
		report.Node.LargeKeys = n.largeKeys()
		report.Quotas = n.QuotaUses()
		report.Rates = n.describeRates()
	}
	if q.Placement || q.Stopping != 0 {
		report.Placement = describePlacement(n.driver.Summary(), n.gate().IsActive(clusterversion.V16))
	}
	if q.Stopping != 0 || q.Differences != nil {
		report.Node.State = n.standing.nodeState().String()
	}
	return report
}

// largeKeysMax is the number of keys that a report names.
const largeKeysMax = 3

func (n *Node) largeKeys() (keys []*pb.LargeKey) {
	largest, err := n.cfg.Engine.LargestKeys(largeKeysMax)
	if err != nil {
		n.log.Error("failed to find the largest keys", "err", err)
	}
	for _, k := range largest {
		keys = append(keys, &pb.LargeKey{Key: k.Key, Bytes: k.Bytes})
	}
	return keys
}

// Explain adds to a report why placement leaves the shard or the node of the query as it is,
// or what it waits for.
func (n *Node) Explain(q ReportQuery, report *pb.NodeReportResponse, done func(*pb.NodeReportResponse)) {
	if report.Placement == nil || q.ExplainShard == 0 && q.ExplainNode == 0 {
		done(report)
		return
	}
	n.driver.Explain(q.ExplainShard, q.ExplainNode, func(lines []string) {
		report.Placement.Explained = lines
		done(report)
	})
}

// describePlacement has the fields of cluster version 16 only with withQuorums.
func describePlacement(s *driver.Summary, withQuorums bool) *pb.PlacementReport {
	if s == nil {
		return nil
	}
	r := &pb.PlacementReport{Term: s.Term, Paused: s.Tuning.Paused, Rebalance: s.Tuning.Rebalance, DeadAfterSeconds: s.Tuning.DeadAfter.Seconds(),
		LowSpace: uint32(s.Tuning.LowSpace), FullSpace: uint32(s.Tuning.FullSpace), InitialShards: uint64(s.InitialShards)}
	r.GatheredOn = uint64(s.GatheredOn)
	for _, id := range s.Home {
		r.Home = append(r.Home, uint64(id))
	}
	for _, n := range s.Nodes {
		described := &pb.PlacementNode{
			Id: uint64(n.ID), State: n.State.String(), Live: n.Live, Dead: n.Dead, SilentSeconds: n.Silence.Seconds(), SlowSeconds: n.Slow.Seconds(),
			Leaders: uint64(n.Leaders), Replicas: uint64(n.Replicas), Unplaceable: uint64(n.Unplaceable), Waiting: n.Waiting,
		}
		if withQuorums {
			described.WithoutQuorum = uint64(n.WithoutQuorum)
			for _, id := range n.ShardsWithoutQuorum {
				described.ShardsWithoutQuorum = append(described.ShardsWithoutQuorum, uint64(id))
			}
		}
		r.Nodes = append(r.Nodes, described)
	}
	for _, note := range s.Shards {
		r.Shards = append(r.Shards, &pb.PlacementNote{Id: uint64(note.Shard), Text: note.Text})
	}
	for _, status := range s.Pins {
		info := &pb.PinInfo{Pin: status.Pin.Proto(), Known: true, Shards: uint64(status.Shards),
			UnmetShards: uint64(status.Unmet), Obstacle: status.Obstacle}
		for _, id := range status.Nodes {
			info.Nodes = append(info.Nodes, uint64(id))
		}
		r.Pins = append(r.Pins, info)
	}
	for _, note := range s.Operations {
		r.Operations = append(r.Operations, &pb.PlacementNote{Id: note.ID, Text: note.Text})
	}
	return r
}

func (n *Node) nodeInfo(engine *diskFigures) *pb.NodeInfo {
	id := n.cfg.Identity
	info := &pb.NodeInfo{
		Id: uint64(id.Node), Address: n.cfg.Advertise, HttpAddress: n.cfg.HTTPAddress, EtcdUrls: n.cfg.EtcdURLs, Live: true,
		Bytes: uint64(max(0, engine.DiskBytes)), Incarnation: id.Incarnation, Version: n.cfg.Version, Locality: string(n.cfg.Locality),
		UptimeSeconds: (n.cfg.Env.Now() - n.started).Seconds(), ClusterVersions: api.FromClusterVersions(n.ClusterVersions()),
		RefusedStores: n.refusedStores(), BrokenLinks: n.paths.Describe(n.cfg.Env.Now()), IncarnationNonce: n.nonce.Load(),
	}
	info.RecurringRefusals = describeRefusals(n.refusals)
	info.CapacityBytes, info.AvailableBytes = engine.capacity, engine.available
	if p := n.processors.current(); p.Count > 0 {
		info.Processors = &pb.Processors{Count: p.Count, Used: p.Used, Idle: p.Idle, IdlestWorker: p.IdlestWorker, Latest: p.Latest}
	}
	return info
}

// addMetrics sets the counters and gauges of info.
func (n *Node) addMetrics(info *pb.NodeInfo, engine *diskFigures) {
	host, peers, replicas := n.host.Stats(), n.cfg.Transport.Stats(), n.store.Stats()
	info.Counters, info.Gauges = map[string]float64{}, map[string]float64{}
	for _, c := range n.counters(engine, host, peers, &replicas) {
		info.Counters[c.Name] = c.Value
	}
	for _, g := range n.gauges(engine, host, peers, &replicas) {
		info.Gauges[g.Name] = g.Value
	}
	info.ExpiringCertificates = n.cfg.ExpiringCertificates()
	if n.gate().IsActive(clusterversion.V16) {
		info.ExpiringClients = n.cfg.ExpiringClients()
	}
	info.StoreKey, info.UnprotectedFiles = n.cfg.Engine.KeyFingerprint(), engine.unprotectedFiles
	info.Counters["process_cpu_seconds_total"] = n.cfg.ProcessorTime().Used
}

func describeReplica(r *replica.Replica, s *raftgroup.Status) *pb.ReplicaInfo {
	info := &pb.ReplicaInfo{
		Shard: uint64(s.Shard), Replica: uint64(s.Replica), Term: s.Term, Leading: s.Leading, LeaderNode: uint64(s.LeaderNode),
		First: s.First, Last: s.Last, Commit: s.Commit, Applied: s.Applied, LogBytes: uint64(max(0, s.LogBytes)),
		Lease: s.Lease, Asleep: s.Asleep,
	}
	if state, ok := r.State(); ok {
		info.Descriptor_ = api.FromDescriptor(&state.Descriptor)
		info.Keys, info.Bytes = r.Estimate()
		if s.Shard == shard.MetaID {
			info.Keys = 0 // its records are not keys of users
		}
		info.Revision, info.Restoring = uint64(state.LastRevision), state.Restoring()
	}
	if s.Err != nil && !errors.Is(s.Err, raftgroup.ErrRemoved) { // a removed one is about to be erased
		info.Stopped = s.Err.Error()
	}
	if c := r.LastCheck(); c.State != replica.CheckNone {
		info.Check = describeCheck(&c, r.Differs())
	}
	info.Progress = slices.Grow(info.Progress, len(s.Progress))
	for _, p := range s.Progress {
		info.Progress = append(info.Progress, &pb.MemberProgress{Replica: uint64(p.Replica), Match: p.Match, Active: p.Active, Snapshot: p.Snapshot,
			SnapshotBytes: p.SnapshotBytes})
	}
	return info
}

func describeCheck(c *replica.CheckReport, differs bool) *pb.ReplicaCheck {
	return &pb.ReplicaCheck{Index: c.Index, State: string(c.State), Reason: c.Reason, Digest: c.Digest,
		LeaderDigest: c.LeaderDigest, Versions: c.Versions, Bytes: c.Bytes, Differs: differs}
}

// describeLoad adds what only a leader knows: the load of the shard, its hot keys, and where
// it should be split.
func (n *Node) describeLoad(info *pb.ReplicaInfo, r *replica.Replica) {
	info.WorkerBusy = n.processors.workerBusy(r.Group().Worker())
	cpu := n.processors.current()
	byLoad := cpu.Limits(info.WorkerBusy)
	load, suggestion := r.Load(), r.SplitSuggestion(byLoad)
	info.ReadsPerSecond, info.WritesPerSecond, info.BytesWrittenPerSecond = load.Reads, load.Writes, load.BytesWritten
	info.ExtraReadsPerSecond = load.ExtraReads
	for _, k := range load.HotKeys {
		info.HotKeys = append(info.HotKeys, &pb.HotKey{Key: k.Key, PerSecond: k.PerSecond})
	}
	info.SplitKey, info.SplitReason, info.SplitRefusal = suggestion.Key, suggestion.Reason, suggestion.Refusal
	c := r.Crossings(suggestion, byLoad)
	info.CrossingVerdict, info.LoadSplitKey = uint32(c.Verdict), c.LoadSplitKey
	info.CrossingStart, info.CrossingEnd = c.Start, c.End
	if n.gate().IsActive(clusterversion.V15) {
		info.SnapshotSize = describeSnapshotSize(n.snapshotSize(r))
	}
}

// reportedSweepsMax is the number of a shard's sweeps that a report has.
const reportedSweepsMax = 16

func describeSweeps(sweeps []replica.HeldPart) (list []*pb.Sweep) {
	for _, s := range sweeps[:min(len(sweeps), reportedSweepsMax)] {
		left := s.Unswept()
		list = append(list, &pb.Sweep{Revision: uint64(s.SweepRevision()), AgeSeconds: s.Age.Seconds(), Start: left[0].Start, End: left[len(left)-1].End, Lease: uint64(s.Lease())})
	}
	return list
}

// blockedKeysMax is the number of keys and ranges of a part that a report names.
const blockedKeysMax = 3

// describeOldParts returns nil if there are none.
func describeOldParts(old replica.OldParts) *pb.OldParts {
	if old.Count == 0 {
		return nil
	}
	keys := old.Oldest.Prepare.Keys()
	named := keys[:min(len(keys), blockedKeysMax)]
	info := &pb.OldParts{Count: uint64(old.Count), Oldest: api.FromPart(old.Oldest.Part, old.Oldest.Age), MoreKeys: uint64(len(keys) - len(named)), Blocked: uint64(old.Blocked)}
	for _, k := range named {
		info.Keys = append(info.Keys, &pb.BlockedKeys{Start: k.Start, End: k.End})
	}
	return info
}
