package sim

import (
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// Nemesis injects faults at random moments until Stop.
type Nemesis struct {
	cluster            *Cluster
	faults             Faults
	workload           *Workload
	stopped            bool
	changesOnly        bool // no faults but splits, moves and merges begin
	upgradeEnds        bool // see settleUpgrade
	nextCrashAfterSend time.Duration
	nextClockFault     time.Duration
	nextInterruption   time.Duration
	moving             map[shard.ID]bool
	lostNodes          []shard.NodeID // IDs that ended with a lost disk
	swaps              []swap         // that movers have asked for
	corruptNode        *Node          // nil: no disk is corrupt
	undoCorruption     func() error   // flips the bit back
	outdated           *Node          // the process on an earlier image of a disk; nil: none runs
	injected           FaultCounts

	diskFailures  int // nodes that ended because of one
	refusedImages int // that went back in time, and stayed refused
	splitInterval time.Duration
	activeSplits  int // splitters in progress
	moves         int // completed ones
}

// NewNemesis returns a nemesis that injects nothing until Start.
func NewNemesis(c *Cluster, f Faults, workload *Workload) *Nemesis {
	n := &Nemesis{cluster: c, faults: f, workload: workload, moving: make(map[shard.ID]bool)}
	c.net.injected, c.onDiskFailure = &n.injected, n.onDiskFailure
	return n
}

// Start begins to inject faults.
func (n *Nemesis) Start() {
	l, f := n.cluster.loop, &n.cluster.net.faults
	if n.faults.Has(DropFrames) {
		f.DropPerMille = 1 + l.rand.IntN(50)
	}
	if n.faults.Has(DuplicateFrames) {
		f.DuplicatePerMille = 1 + l.rand.IntN(50)
	}
	if n.faults.Has(DelayFrames) {
		f.DelayPerMille = 1 + l.rand.IntN(100)
		f.DelayMax = l.between(time.Millisecond, 300*time.Millisecond)
	}
	if n.faults.Has(CorruptSnapshot) {
		f.CorruptPerMille = 1 + l.rand.IntN(300)
	}
	if n.faults.Has(CrashAfterSend) {
		n.cluster.net.onSend = n.crashAfterSend
	}
	if n.faults.Has(MergeWhenCold) {
		n.injected[MergeWhenCold]++
		n.cluster.setSetting(catalog.MergeAfter, "1s")
	}
	if n.faults.Has(InterruptChange) {
		n.cluster.checker.onApply = append(n.cluster.checker.onApply, n.interrupt)
	}
	for k := range faultKinds {
		if n.faults.Has(k) && faultTable[k].inject != nil {
			interval := faultTable[k].interval
			if k == SplitShard {
				interval = n.splitInterval
			}
			n.every(interval, k.String(), func() {
				if (!n.changesOnly || k == SplitShard || k == MoveReplica || k == MergeShards) && faultTable[k].inject(n) {
					n.injected[k]++
				}
			})
		}
	}
	if n.faults.Has(UpgradeNodes) {
		NewRawClient(n.workload, 100*time.Millisecond).putFutureValues()
	}
	if n.faults.haveFaultyClocks() {
		n.workload.startBackups()
	}
	n.every(2*time.Second, "check content", n.checkContent)
}

// every runs step at random intervals with a mean of d, until Stop.
func (n *Nemesis) every(d time.Duration, name string, step func()) {
	n.cluster.loop.After(n.cluster.loop.between(d/10, 2*d), name, func() {
		if !n.stopped {
			step()
			n.every(d, name, step)
		}
	})
}

// ChangesOnly lets nothing but splits, moves and merges begin from now on, and ends partitions, outages and drains.
func (n *Nemesis) ChangesOnly() {
	n.changesOnly = true
	n.cluster.net.onSend = func(*Node) {}
	n.cluster.net.Heal()
	n.cluster.stalledUntil = nil
	for _, node := range n.cluster.nodes {
		if node != n.corruptNode {
			n.restartAfter(node, 0)
		}
	}
	n.cluster.undrainAll() // a shard that needs a voter on a drained node does not merge
	n.event("only splits, moves and merges go on")
}

// Stop heals everything: every node is up and every link is open, except for a node that stays
// down. Lost disks and changed memberships stay as they are.
func (n *Nemesis) Stop() {
	n.stopped = true
	n.repairCorruptDisk()
	n.endOutdated()
	if n.faults.Has(LeaveNodeDown) {
		n.leaveNodeDown()
	}
	if n.faults.Has(UpgradeNodes) {
		n.endUpgrade()
	}
	n.cluster.net.faults = NetworkFaults{}
	n.cluster.net.eventsRefusedPerMille = 0 // each refusal makes a subscription begin its revision again
	n.cluster.net.Heal()
	n.cluster.stalledUntil = nil
	for _, node := range n.cluster.nodes {
		node.disk.full.Store(false)
		if node.staysDown {
			continue
		}
		if !node.Up() {
			node.Start()
		}
		node.disk.fs.fault.Store(nil)
		if !node.Up() {
			continue
		}
		node.env.pausedUntil = 0
		node.env.repairClock()
		node.env.slowQueues = nil
	}
	n.cluster.net.onSend = func(*Node) {}
	n.cluster.undrainAll()
	n.event("everything is healed")
}

func (n *Nemesis) event(format string, args ...any) {
	n.cluster.trace.Event(n.cluster.loop.now, "nemesis", format, args...)
}

func (n *Nemesis) randomNode() *Node {
	return n.cluster.nodes[n.cluster.loop.rand.IntN(len(n.cluster.nodes))]
}

func (n *Nemesis) crashNode() bool {
	node := n.randomNode()
	if node.Up() {
		n.crash(node)
		return true
	}
	return false
}

func (n *Nemesis) crashAllNodes() bool {
	for _, node := range n.cluster.nodes {
		if node.Up() {
			n.crash(node)
		}
	}
	return true
}

// changeAddresses restarts nodes at new addresses. The list of --join has the new ones, and the
// stores have the old ones.
func (n *Nemesis) changeAddresses() bool {
	all, changed := n.cluster.loop.rand.IntN(2) == 0, false
	for _, node := range n.cluster.nodes {
		switch {
		case !node.Up():
		case node.initializer != nil: // it waits for a cluster at the old addresses, and is told the new ones
			n.crash(node)
		case all || n.cluster.loop.rand.IntN(2) == 0:
			n.crash(node)
			node.changeAddress()
			changed = true
		}
	}
	return changed
}

// While a node has a shard without a leader, it crashes after one in crashAfterSendOneIn of its
// messages: the first votes of a term are the most interesting ones. Otherwise it crashes after
// one in crashAfterSendOneIn*crashAfterSendCalmOneIn. Two such crashes are at least
// crashAfterSendPause apart, after the time in which a restarted node does not vote.
const (
	crashAfterSendOneIn     = 20
	crashAfterSendCalmOneIn = 20
	crashAfterSendPause     = 1500 * time.Millisecond
)

// crashAfterSend may crash a node right after it has sent something, before anything that it has
// committed is synced. What the node has told others must not depend on unsynced data.
func (n *Nemesis) crashAfterSend(node *Node) {
	l := n.cluster.loop
	if n.stopped || l.now < n.nextCrashAfterSend || l.rand.IntN(crashAfterSendOneIn) > 0 {
		return
	}
	env := node.env
	l.After(0, "crash after send", func() {
		if n.stopped || l.now < n.nextCrashAfterSend || node.env != env || env == nil {
			return
		}
		if !node.seesLeaderlessShard() && l.rand.IntN(crashAfterSendCalmOneIn) > 0 {
			return
		}
		n.nextCrashAfterSend = l.now + crashAfterSendPause + n.cluster.raft.SupportDuration
		n.injected[CrashAfterSend]++
		n.event("crash %s after it has sent something", node.Name)
		node.Crash(false, 50*time.Millisecond)
		n.restartAfter(node, l.between(0, 50*time.Millisecond))
	})
}

// Queues with steps that wait for the disk, and the queue of raftgroup's rounds.
var (
	diskQueues  = []string{"storage sync", "reads", "raft/ingest", "history", "watched values"}
	roundQueues = []string{"raft/0"}
)

func (n *Nemesis) slowDisk() bool   { return n.slow("disk", diskQueues, 100*time.Millisecond) }
func (n *Nemesis) slowRounds() bool { return n.slow("rounds", roundQueues, 30*time.Millisecond) }

// slow delays some queues of a random node for a while.
func (n *Nemesis) slow(what string, queues []string, delayMax time.Duration) bool {
	l := n.cluster.loop
	node := n.randomNode()
	if !node.Up() {
		return false
	}
	env, by := node.env, l.between(time.Millisecond, delayMax)
	n.event("slow %s of %s, by up to %v", what, node.Name, by)
	for _, q := range queues {
		env.Slow(q, by)
	}
	l.After(l.between(100*time.Millisecond, 5*time.Second), "fast again", func() {
		for _, q := range queues {
			env.Slow(q, 0)
		}
	})
	return true
}

func (n *Nemesis) replaceClient() bool {
	i := n.cluster.loop.rand.IntN(len(n.workload.clients))
	n.event("replace %s", n.workload.clients[i].env.name)
	n.workload.Replace(i)
	return true
}

// crash stops a node and schedules its restart. One crash in four ends only the process: data
// that it had handed to the operating system survives.
func (n *Nemesis) crash(node *Node) {
	l := n.cluster.loop
	keep := l.rand.IntN(4) == 0
	silence := 50 * time.Millisecond
	if l.rand.IntN(4) == 0 {
		silence = 3 * time.Second
	}
	down := l.between(time.Millisecond, 200*time.Millisecond)
	if l.rand.IntN(2) == 0 {
		down = l.between(time.Millisecond, 6*time.Second)
	}
	n.event("crash %s, unsynced data kept: %v, down for %v", node.Name, keep, down)
	node.Crash(keep, silence)
	n.restartAfter(node, down)
}

func (n *Nemesis) restartAfter(node *Node, d time.Duration) {
	n.cluster.loop.After(d, "restart", func() {
		if !node.Up() && !node.staysDown {
			node.Start()
		}
	})
}

func (n *Nemesis) partitionNodes() bool {
	return n.partition(n.randomNode(), n.cluster.loop.between(100*time.Millisecond, 6*time.Second))
}

// partition cuts a node off from all others or from a random one, in one direction or both.
func (n *Nemesis) partition(a *Node, d time.Duration) bool {
	l := n.cluster.loop
	var links []link
	others := n.cluster.nodes
	if l.rand.IntN(3) == 0 {
		others = []*Node{n.randomNode()}
	}
	kind := l.rand.IntN(4) // 0: outgoing, 1: incoming, otherwise both
	for _, b := range others {
		if b == a {
			continue
		}
		if kind != 1 {
			links = append(links, link{a.Name, b.Name})
		}
		if kind != 0 {
			links = append(links, link{b.Name, a.Name})
		}
	}
	n.blockFor(links, d)
	return len(links) > 0
}

func (n *Nemesis) partitionClient() bool {
	l := n.cluster.loop
	k := n.workload.clients[l.rand.IntN(len(n.workload.clients))]
	n.blockFor([]link{{k.env.name, n.randomNode().Name}}, l.between(100*time.Millisecond, 5*time.Second))
	return true
}

func (n *Nemesis) blockFor(links []link, d time.Duration) {
	n.event("block %v for %v", links, d)
	for _, c := range links {
		n.cluster.net.Block(c.source, c.target)
	}
	n.cluster.loop.After(d, "heal", func() {
		if !n.stopped {
			n.event("unblock %v", links)
		}
		for _, c := range links {
			n.cluster.net.Unblock(c.source, c.target)
		}
	})
}

func (n *Nemesis) pauseNode() bool {
	return n.pause(n.randomNode(), n.cluster.loop.between(10*time.Millisecond, 4*time.Second))
}

func (n *Nemesis) pause(node *Node, d time.Duration) bool {
	if !node.Up() {
		return false
	}
	n.event("pause %s for %v", node.Name, d)
	node.env.Pause(n.cluster.loop.now + d)
	return true
}

func (n *Nemesis) stutterNode() bool {
	node := n.randomNode()
	if !node.Up() {
		return false
	}
	n.stutter(node, n.cluster.loop.between(2*time.Second, 30*time.Second))
	return true
}

// stutter stops a node for most of each second, for d. Elections do not replace its leaders, because
// it always returns in time. Placement moves them to other nodes.
func (n *Nemesis) stutter(node *Node, d time.Duration) {
	const period, stopped = 1100 * time.Millisecond, 900 * time.Millisecond
	n.event("%s stutters for %v", node.Name, d)
	l := n.cluster.loop
	end := l.now + d
	var stop func()
	stop = func() {
		if n.stopped || n.changesOnly || !node.Up() || l.now >= end {
			return
		}
		node.env.Pause(l.now + stopped)
		l.After(period, "stutter", stop)
	}
	stop()
}

// jumpClock moves a client's clock forward: its machine was suspended. Monotonic clocks never go back. A
// node that is suspended is silent as long as its clock says: see pauseNode.
func (n *Nemesis) jumpClock() bool {
	client := n.workload.clients[n.cluster.loop.rand.IntN(len(n.workload.clients))]
	d := n.cluster.loop.between(time.Millisecond, 30*time.Second)
	n.event("the clock of %s jumps by %v", client.env.name, d)
	client.env.Jump(d)
	return true
}

func (n *Nemesis) breakStreams() bool { return n.breakStreamsOf(n.randomNode()) }

func (n *Nemesis) breakStreamsOf(node *Node) bool {
	n.event("break the streams of %s", node.Name)
	n.cluster.net.BreakStreams(node.Name)
	return true
}

func (n *Nemesis) extraSync() bool {
	node := n.randomNode()
	if node.Up() {
		node.Sync()
	}
	return node.Up()
}

// checkContent checks the content of a random node. It injects no fault.
func (n *Nemesis) checkContent() {
	if node := n.randomNode(); node.Serving() {
		n.cluster.checker.checkDisjoint(node.Name, node.engine)
		n.cluster.checker.checkContent(node.Name, node.engine)
	}
}

// transferLeader asks the leader of a random shard to transfer leadership to a random replica.
func (n *Nemesis) transferLeader() bool {
	return n.transferLeaderOf(n.cluster.randomShard().ID)
}

// transferLeaderOf asks the leader of a shard to transfer leadership to a random replica.
func (n *Nemesis) transferLeaderOf(id shard.ID) bool {
	l := n.cluster.loop
	for node := range n.cluster.servingNodes {
		r, here := node.store().Replica(id)
		if !here || !r.Leadership().Leading {
			continue
		}
		state, _ := r.State()
		target := state.Descriptor.Replicas[l.rand.IntN(len(state.Descriptor.Replicas))].ID
		n.event("transfer shard %d from %s to replica %d", id, node.Name, target)
		r.Group().TransferLeader(target, func(err error) { n.event("transfer of shard %d: %v", id, err) })
		return true
	}
	return false
}
