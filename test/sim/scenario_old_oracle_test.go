package sim

import (
	"context"
	"slices"
	"testing"
	"time"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// In these scenarios the oracle's lease is outdated: its node was frozen, and has not heard of the oracle's successor.
// With kv.trust_clocks=never, no write that begins then gets a revision from the old oracle.
//
//	shard        voters      leader
//	meta         n1 n2 n3    n3, the old oracle; then n2
//	busy         n2 n3 n4    n2: it takes writes while n3 is frozen
//	own          n3 n4 n5    n3: it takes writes when n3 resumes
//	quiet        n4 n5 n1    n4: it has no new write, but watches close it above the old oracle's revisions
var oldOracleStories = map[string]func(*oldOracle){
	"KeepsShard":      (*oldOracle).keepsShard,
	"RegainsShard":    (*oldOracle).regainsShard,
	"Transacts":       (*oldOracle).transacts,
	"IsAskedByOthers": (*oldOracle).isAskedByOthers,
	"AbsorbsShard":    (*oldOracle).absorbsShard,
}

var oldOracleScenarios = func() []string {
	all := map[string]scripted{
		"OldOracleIsFenced": {func(s *Script) {
			pausePlacement(s)
			withStandby(newOldOracle(s).isFenced)(s)
		}, distantNodes},
	}
	for name, story := range oldOracleStories {
		all["OldOracle"+name] = scripted{func(s *Script) {
			pausePlacement(s)
			o := newOldOracle(s)
			for ; o.round < len(o.writes()); o.round++ {
				o.arrange()
				story(o)
			}
			o.requireReached()
			o.cluster.setSetting(catalog.PlacementPaused, "false")
		}, distantNodes}
	}
	return addScripts(all)
}()

func TestOldOracle(t *testing.T) {
	longWithoutRace(t)
	runScripts(t, oldOracleScenarios)
}

const (
	oldOracleRoundTrip = 20 * ms
	// The indexes of the shards, which have eight keys each.
	busyShard, ownShard, quietShard = 0, 1, 2
)

func distantNodes(cfg *Config) {
	noLoad(cfg)
	cfg.Nodes = 5
	// With this election timeout, n4 and n5 support the node for some time after its clock has stopped.
	cfg.Raft = &node.RaftConfig{Workers: 1, SupportDuration: 2 * time.Second, ElectionTimeout: 3 * time.Second}
	cfg.AdvanceBoundBy = new(uint64(1000)) // a replaced oracle has only the revisions below its bound
	cfg.RoundTrip = func(int, int) time.Duration { return oldOracleRoundTrip }
}

// pausePlacement keeps the meta shard from getting five voters, and leaders where they are.
func pausePlacement(s *Script) {
	c := s.run.cluster
	for _, n := range c.nodes[replicationFactor:] {
		n.Crash(false, 0)
		defer n.Start()
	}
	c.setSetting(catalog.PlacementPaused, "true")
	s.Sleep(8 * time.Second)
}

type oldOracle struct {
	distant
	*Workload
	old     *Node
	round   int
	lease   shard.LeaseID // is revoked while the node is frozen
	frozen  bool
	earlier *Op // the write of the busy shard meanwhile

	retries  []shard.Command // see writeAndRetry
	arrivals *arrivals       // nil unless the writes are vouched (scenario_arrival_test.go)

	attempts   int // writes that the node got as the leader of its shard, under an outdated lease
	inversions int // those with a revision below the earlier write's
}

func newOldOracle(s *Script) *oldOracle {
	c := s.run.cluster
	o := &oldOracle{distant: distant{Script: s, roundTrip: oldOracleRoundTrip, nodes: c.nodes}, Workload: s.run.workload,
		old: c.nodes[2]}
	c.setTrust(rollcall.Never)
	s.untilRegistered()
	s.Sleep(2 * time.Second)
	for _, wc := range []*workloadClient{o.clients[0], o.clientAt(o.old), o.clientAt(c.nodes[1])} {
		wc.watch(router.WatchOptions{Span: shard.UserSpan()}, func() {})
	}
	return o
}

// hasOutdatedOracle reports whether the node has a lease of the meta shard, which a later term has a leader of.
func (n *Node) hasOutdatedOracle() bool {
	if !n.Serving() {
		return false
	}
	r, here := n.store().Replica(shard.MetaID)
	return here && r.Leadership().Term < n.cluster.checker.lastTerms[shard.MetaID] && r.Group().Status().Lease
}

// watchOnly watches the upper half of one shard. A watch of all keys gets no further than its slowest shard.
func (o *oldOracle) watchOnly(wc *workloadClient, index int) *watcher {
	span := shard.Span{Start: o.keys[8*index+4], End: o.keys[8*index+7]}
	x := wc.watch(router.WatchOptions{Span: span}, func() {})
	o.Sleep(5 * o.roundTrip)
	return x
}

func (o *oldOracle) clientAt(n *Node) *workloadClient { return o.Workload.clientAt(n) }

// watchedKey returns a key in the upper half of a shard.
func (o *oldOracle) watchedKey(index int) []byte { return o.keys[8*index+4+o.run.loop.rand.IntN(3)] }

func (o *oldOracle) shardID(index int) shard.ID { return o.cluster.shardOf(o.keys[8*index+1]) }

// arrange places the leaders, and lets the old oracle's node learn all that spares it a question later.
func (o *oldOracle) arrange() {
	for arranged := false; !arranged; { // a node that is late too often resigns
		for index, leader := range []*Node{busyShard: o.nodes[1], ownShard: o.old, quietShard: o.nodes[3]} {
			o.leadBy(o.shardID(index), leader)
		}
		o.leadBy(shard.MetaID, o.old)
		o.Pause(o.old, 1700*ms) // a node that was late asks for long leases
		o.Sleep(2500 * ms)
		leader, _ := o.cluster.leaderOf(shard.MetaID)
		arranged = leader == o.old
	}
	wc := o.clientAt(o.old)
	for o.lease = 0; o.lease == 0; {
		o.await(func(done func()) {
			wc.doLease(shard.KindGrant, shard.LeaseRequest{TTL: 20 * time.Second}, func(l shard.Lease, _ error) {
				o.lease = l.ID
				done()
			})
		})
	}
	o.await(func(done func()) { o.transact(wc, quietShard, done) })
	o.await(func(done func()) { o.put(wc, o.watchedKey(ownShard), o.lease, done) })
	o.await(func(done func()) { wc.allocateRevision(patientTimeout, func(shard.Revision) { done() }) })
	o.Sleep(o.run.loop.between(200*ms, time.Second))
	if o.arrivals != nil {
		o.vouch()
	}
}

// leadBy is distant.lead for shards whose voters are not a majority of the nodes.
func (o *oldOracle) leadBy(id shard.ID, target *Node) {
	for leader, _ := o.cluster.leaderOf(id); leader != target; leader, _ = o.cluster.leaderOf(id) {
		o.transferTo(id, target)
		o.Sleep(o.roundTrip)
	}
}

func (o *oldOracle) transferTo(id shard.ID, target *Node) {
	if leader, state := o.cluster.leaderOf(id); leader != nil && leader != target {
		to, _ := state.Descriptor.ReplicaOn(target.ID)
		leader.node.TransferLeadership(id, to.ID, func(error) {})
	}
}

func (o *oldOracle) await(start func(done func())) {
	over := false
	start(func() { over = true })
	o.Until("an operation returns", func() bool { return over })
}

func (o *oldOracle) put(wc *workloadClient, key []byte, lease shard.LeaseID, then func()) *Op {
	op := &Op{Kind: shard.KindPut, Value: o.value(wc.id)}
	cmd := shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(op.Value), Lease: lease}
	wc.write(op, cmd, patientTimeout, 0, then)
	return op
}

// transact writes to the lower half of the own shard, and to the upper half of any.
func (o *oldOracle) transact(wc *workloadClient, index int, then func()) *MultiOp {
	own := o.keys[8*ownShard+1]
	name := shard.Compare{Kind: shard.CompareAbsent, Key: o.unusedKeyAfter(own)}
	cmd := shard.Command{Kind: shard.KindBatch, Compares: []shard.Compare{name}}
	for _, key := range [][]byte{own, o.watchedKey(index)} {
		cmd.Then = append(cmd.Then, shard.BatchOp{Kind: shard.KindPut, Key: key, Value: []byte(o.value(wc.id))})
	}
	return wc.runMultiOp(cmd, patientTimeout, 0, then)
}

// freeze returns when the oracle's successor has served a write. If the node is to keep its shard, the other two
// voters do not reach each other.
func (o *oldOracle) freeze(keepsShard bool) {
	c, l := o.cluster, o.run.loop
	o.event("freeze %s", o.old.Name)
	o.frozen = true
	var slice func()
	slice = func() {
		if o.frozen {
			o.old.env.Freeze(l.now + 20*ms)
			o.After(10*ms, slice)
		}
	}
	slice()
	c.stallTransport(c.linksTo(o.old), scriptTimeout)
	o.setStreams(c.net.Block, "n1", "n2", "c1", "c2")
	if keepsShard {
		c.net.Block("n4", "n5")
		c.net.Block("n5", "n4")
	}
	o.writeAtSuccessor()
}

// setStreams blocks or unblocks the streams of others to the node. They would tell it of the successor's revisions.
func (o *oldOracle) setStreams(set func(source, target string), sources ...string) {
	for _, source := range sources {
		set(source, o.old.Name)
	}
}

// outrun replaces the oracle without a pause, so n4 and n5 notice nothing. The clocks of its followers are fast.
func (o *oldOracle) outrun() {
	now := o.run.loop.now
	o.old.env.SetClockRate(exactClockRate/2, now+scriptTimeout)
	o.cluster.stallTransport(o.cluster.linksTo(o.old)[:2], scriptTimeout)
	o.setStreams(o.cluster.net.Block, "n1", "n2", "c1", "c2")
	for _, n := range o.nodes[:2] {
		n.env.SetClockRate(10*exactClockRate, now+500*ms)
		o.cluster.stallTransport([]link{{o.old.Name, n.Name}}, time.Second)
	}
}

func (o *oldOracle) writeAtSuccessor() {
	o.leadBy(shard.MetaID, o.nodes[1])
	o.leadBy(o.shardID(busyShard), o.nodes[1])
	for o.earlier = new(Op); o.earlier.Outcome != done; {
		o.await(func(done func()) { o.earlier = o.put(o.clients[0], o.watchedKey(busyShard), 0, done) })
	}
}

// allocateAtSuccessor is writeAtSuccessor without a write, which would tell n4 of its revision.
func (o *oldOracle) allocateAtSuccessor() {
	o.leadBy(shard.MetaID, o.nodes[1])
	o.earlier = &Op{Key: string(o.watchedKey(busyShard))}
	for o.earlier.Revision == 0 {
		allocation := o.raw.allocateAt(o.nodes[1])
		o.Until("the successor responds", func() bool { return allocation.Outcome != pending })
		o.earlier.Revision = allocation.Revision
	}
}

// revoke ends the lease, which takes until the own shard answers.
func (o *oldOracle) revoke() {
	o.setStreams(o.cluster.net.Unblock, "n2")
	o.cluster.checker.writes.leases.revokes[o.lease]++
	o.clients[0].doLeaseWith(shard.KindRevoke, shard.LeaseRequest{ID: o.lease}, router.Options{Timeout: patientTimeout},
		func(shard.Lease, error) {})
}

// closeShards asks all watches for progress up to the earlier write, and begins a backup.
func (o *oldOracle) closeShards() {
	o.setStreams(o.cluster.net.Unblock, "c1", "c2")
	for _, x := range o.watchers {
		if !x.ended {
			x.requestProgress(o.earlier.Revision)
		}
	}
	o.clients[1].backUp(o.run.loop.now+4*time.Second, func(*watcher) {})
}

// advance returns when a watch has passed the earlier write.
func (o *oldOracle) advance(x *watcher) {
	x.requestProgress(o.earlier.Revision)
	o.Until("a shard is closed", func() bool { return x.closed >= o.earlier.Revision })
}

// resume lets the node run, and hear from n4 and n5. Its clock is slow, which stretches the rest of its lease.
func (o *oldOracle) resume() {
	o.event("resume %s", o.old.Name)
	o.frozen = false
	o.Sleep(10 * ms)
	o.cluster.stallTransport(o.cluster.linksTo(o.old)[2:], 0)
	o.old.env.SetClockRate(exactClockRate/2, o.run.loop.now+scriptTimeout)
}

// write sends the node a put from a client that knows no revision, and counts it.
func (o *oldOracle) write(lease shard.LeaseID) *Op {
	key, earlier := o.watchedKey(ownShard), o.earlier
	if o.old.replicaOf(key).Leadership().Leading && o.old.hasOutdatedOracle() {
		o.attempts++
	}
	op := o.raw.begin(shard.KindPut, key, o.value(0))
	cmd := shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(op.Value), Lease: lease}
	o.raw.send(o.old, cmd, func(p shard.Response) {
		op.Revision = p.Result.Revision
		o.raw.end(o.old, op, classify(p.Err), p.Err)
		if op.Outcome == done && op.Revision < earlier.Revision {
			o.inversions++
			o.event("%v has a lower revision than %v", op, earlier)
		}
	})
	return op
}

// writeAndRetry sends the node a put from a client that knows the earlier write's revision. The response is lost, so
// heal sends it again. That attempt looks for the first one only above this revision.
func (o *oldOracle) writeAndRetry() {
	op := o.raw.begin(shard.KindPut, o.watchedKey(ownShard), o.value(0))
	o.raw.sequence++
	cmd := shard.Command{Kind: shard.KindPut, Key: []byte(op.Key), Value: []byte(op.Value),
		Op: shard.OpID{Session: o.raw.session, Sequence: o.raw.sequence}, StartRevision: o.earlier.Revision}
	o.raw.send(o.old, cmd, func(shard.Response) {})
	cmd.Retry = true
	o.retries = append(o.retries, cmd)
}

// watchAndWrite sends a put once the node has a subscription that begins after the earlier write. It must get that put.
func (o *oldOracle) watchAndWrite() {
	key, earlier := o.watchedKey(ownShard), o.earlier
	before := o.old.store().WatchStats().Subscriptions
	only := router.WatchOptions{Span: shard.Span{Start: key, End: o.keys[8*ownShard+7]}, After: earlier.Revision}
	o.clientAt(o.old).watch(only, func() {})
	o.Sleep(o.roundTrip / 2)
	subscribed, op := o.old.store().WatchStats().Subscriptions > before, o.write(0)
	o.When(func() bool { return op.Outcome != pending }, func() {
		if subscribed && op.Outcome == done && op.Revision <= earlier.Revision {
			o.cluster.checker.Fail("a watch misses a later write, since it begins after %d: %v", earlier.Revision, op)
		}
	})
}

// readAsEtcd reads the busy shard through the node's router, and then the own one at that revision.
func (o *oldOracle) readAsEtcd() {
	wc, own := o.clientAt(o.old), o.cluster.descriptorOf(o.watchedKey(ownShard)).Span
	wc.get([]byte(o.earlier.Key), time.Second, func(error) {
		wc.closeAndScan(o.old, own, o.old.store().LocalReader().State(own).Newest, func(error) {})
	})
}

// writes returns the kinds of writes.
func (o *oldOracle) writes() []func() {
	if o.arrivals != nil {
		return append(slices.Clip(o.arrivals.held), o.copyVoucher)
	}
	return []func(){
		func() { o.write(0) },
		o.writeAndRetry,
		func() { o.transact(o.clientAt(o.old), quietShard, func() {}) },
		func() {
			o.revoke()
			o.Sleep(o.run.loop.between(0, 10*o.roundTrip))
			o.write(o.lease)
		},
		o.watchAndWrite,
	}
}

// act runs all kinds of writes and some reads. The node soon learns a revision of the successor, so each round begins
// with another kind.
func (o *oldOracle) act() {
	l, writes := o.run.loop, o.writes()
	writes[o.round%len(writes)]()
	steps := append(writes, o.closeShards, o.readAsEtcd)
	for _, i := range l.rand.Perm(len(steps)) {
		o.Sleep(l.between(ms, 8*o.roundTrip))
		steps[i]()
	}
	o.Sleep(3 * o.roundTrip)
}

func (o *oldOracle) heal() {
	o.old.env.repairClock()
	o.cluster.stallTransport(o.cluster.linksTo(o.old), 0)
	o.cluster.net.Heal()
	o.Until("the old oracle has resigned", func() bool { return !o.old.hasOutdatedOracle() })
	o.Sleep(2 * time.Second)
	for _, cmd := range o.retries {
		for _, n := range o.raw.believedLeaders(cmd.Key) {
			o.raw.send(n, cmd, func(shard.Response) {})
		}
	}
	o.retries = nil
}

// keepsShard lets the node lose the meta shard, and keep the own one.
func (o *oldOracle) keepsShard() {
	x := o.watchOnly(o.clients[1], quietShard)
	o.freeze(true)
	o.advance(x)
	o.resume()
	o.act()
	o.heal()
}

// regainsShard lets another leader close the own shard, and then hand it back.
func (o *oldOracle) regainsShard() {
	x := o.watchOnly(o.clients[1], ownShard)
	o.freeze(false)
	o.advance(x)
	x.watch.Cancel(context.Canceled) // or it would tell the node of that revision
	if o.run.loop.chance(500) {
		o.revoke()
		o.Sleep(time.Second)
		o.setStreams(o.cluster.net.Block, "n2")
	}
	o.resume()
	own, term := o.old.replicaOf(o.watchedKey(ownShard)), o.cluster.checker.lastTerms[o.shardID(ownShard)]
	stop := o.Go(func(s *Script) {
		for ; ; s.Sleep(o.roundTrip) {
			o.transferTo(o.shardID(ownShard), o.old)
		}
	})
	defer stop()
	o.Until("the node leads again", func() bool { return own.Leadership().Leading && own.Leadership().Term > term })
	o.act()
	o.heal()
}

// absorbsShard lets another leader close the upper half of the own shard, and merges the halves. The half is frozen
// at the newest revision that its leader knows, so the watch advances while that entry waits for the disks.
func (o *oldOracle) absorbsShard() {
	border := o.keys[8*ownShard+4]
	o.splitAt(border)
	o.leadBy(o.cluster.shardOf(border), o.nodes[3])
	o.await(func(done func()) { // the node needs the route for the merge, and cannot reach the directory then
		located := func(_ []shard.Span, err error) { o.cluster.checker.check(err); done() }
		o.old.node.Router().Locate([]shard.KeyRange{{Start: border}}, patientTimeout, located)
	})
	x := o.watchOnly(o.clientAt(o.nodes[3]), ownShard)
	o.outrun()
	o.allocateAtSuccessor()
	for _, n := range o.nodes[2:] {
		n.env.slowBetween(storageSyncQueue, delayRange{2 * o.roundTrip, 2 * o.roundTrip})
	}
	o.Sleep(o.run.loop.between(0, 100*ms))
	o.RequestMerge(border, func(error) {})
	o.UntilApplied(shard.KindBeginMerge, o.old)
	o.Sleep(o.roundTrip)
	x.requestProgress(o.earlier.Revision)
	o.Sleep(o.roundTrip * 3 / 2)
	x.watch.Cancel(context.Canceled) // or it would tell the node of that revision
	for _, n := range o.nodes[2:] {
		n.env.Slow(storageSyncQueue, 0)
	}
	o.Merge(border)
	o.Sleep(ms)
	o.act()
	o.heal()
}

// transacts writes to both halves of the own shard. The node has kept them, or has just got the upper one from a leader
// that has closed it.
func (o *oldOracle) transacts() {
	border, regains := o.keys[8*ownShard+4], o.round%2 == 1
	if o.round == 0 {
		o.splitAt(border)
		o.arrange()
	}
	upper, wc := o.cluster.shardOf(border), o.newClient() // it sees no revision of the successor
	o.await(func(done func()) { o.transact(wc, ownShard, done) })
	if regains {
		o.leadBy(upper, o.nodes[3])
	}
	x := o.watchOnly(o.clientAt(o.nodes[3]), ownShard)
	o.outrun()
	o.allocateAtSuccessor()
	if regains {
		o.advance(x)
		x.watch.Cancel(context.Canceled)
		o.leadBy(upper, o.old)
	}
	if o.arrivals != nil {
		o.arrivals.held[transactionInOwnShard]()
		o.Sleep(5 * o.roundTrip)
	}
	var batch *MultiOp
	earlier := o.earlier
	batch = o.transact(wc, ownShard, func() {
		if batch.Outcome == done && batch.Result.Revision < earlier.Revision {
			o.inversions++
		}
	})
	o.Sleep(5 * o.roundTrip)
	o.act()
	o.heal()
	wc.env.Close()
	o.cluster.net.clientExited(wc.env)
}

// isAskedByOthers lets n4 ask the old oracle for a revision. Its voucher is not that of a voter.
func (o *oldOracle) isAskedByOthers() {
	o.outrun()
	o.writeAtSuccessor()
	o.raw.putAt(o.nodes[3], o.watchedKey(quietShard))
	o.act()
	o.heal()
}

// splitAt is Script.Split, which may also split at other keys.
func (o *oldOracle) splitAt(key []byte) {
	d := o.cluster.descriptorOf(key)
	o.await(func(done func()) {
		q := shard.SplitRequest{Shard: d.ID, Epoch: d.Epoch, Keys: [][]byte{key}, Child: shard.ID(100 + o.round)}
		o.old.node.SplitShard(q, func(_ []shard.Descriptor, err error) { o.cluster.checker.check(err); done() })
	})
}

// isFenced promotes the standby while the node is frozen. The standby must have every write that the source takes.
func (o *oldOracle) isFenced(x *clusterPair) {
	x.shareHistory()
	x.punctual = true
	x.followFor(0)
	o.arrange()
	keepsShard := o.run.cfg.Seed%2 == 1
	o.freeze(keepsShard)
	for x.source.record.State == pb.State_SERVING { // a process that calls the frozen node waits for it
		x.repeat(100*ms, func(p *standbyProcess) { p.promoteUpTo(pb.Step_DECIDE) })
		o.Sleep(time.Second)
	}
	o.Sleep(o.run.loop.between(0, time.Second))
	o.resume()
	if !keepsShard {
		o.leadBy(o.shardID(ownShard), o.old)
	}
	o.act()
	o.heal()
	x.promote()
	x.followFor(0)
	x.promote()
	x.standby.cluster.setSetting(catalog.PlacementPaused, "false")
	o.cluster.setSetting(catalog.PlacementPaused, "false")
	if keepsShard { // in some seeds, the transfer outlasts the lease
		o.requireReached()
	}
}

// requireReached requires that the scenario has reached what it aims at.
func (o *oldOracle) requireReached() {
	if o.arrivals != nil {
		o.requireVouched(false)
		return
	}
	o.event("%d writes met an outdated lease, and %d are out of order", o.attempts, o.inversions)
	o.Require(o.attempts > 0, "no write has met an outdated lease")
	o.Require(o.inversions == 0, "revisions do not follow real time, although no clock is trusted")
}
