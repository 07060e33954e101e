package raftgroup

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// crashRun is a cluster whose disks are copied, as a crash would leave them, before and after
// each operation that makes something durable. The engines commit as in production:
// asynchronously, with Pebble's own goroutines. The hosts run on one loop.
//
// Each copy stands for a run that was stopped there: a disk does not know whether its process
// went on after the power cut.
type crashRun struct {
	c        *cluster
	disks    *disks
	facts    *facts
	seed     uint64
	sampling crashSampling
	shards   []shard.ID // those that are checked
	first    int        // replicas that the test's bootstrap creates

	crowded      bool
	journalBytes map[*Host]int64 // when last seen
	retirements  int

	mu       sync.Mutex // guards what follows
	pending  []*crashPoint
	wal      int
	allSyncs bool // all syncs of the WAL are sampled
	kinds    map[string]int
	clusters int
	// reached is how far each node's disk had come at its last crash point with nothing unsynced.
	// A later one must not be behind it.
	reached map[shard.NodeID]map[shard.ID]recovered
}

// crashSampling is how many operations are checked: one in wal of the WAL's syncs, and one in
// rest of all others. From one in cluster of these the whole cluster is started too.
type crashSampling struct{ wal, rest, cluster int }

// One shard gets large snapshots, one has a lone voter, and one gets small snapshots.
const (
	crashLarge shard.ID = 5
	crashLone  shard.ID = 6
	crashSmall shard.ID = 8
)

var crashShards = []shard.ID{crashLarge, crashLone, crashSmall}

func newCrashRun(t testing.TB, seed uint64, sampling crashSampling, shards []shard.ID, first int) *crashRun {
	r := &crashRun{c: newCluster(t, seed, 4), shards: shards, first: first, disks: newDisks(), facts: newFacts(), seed: seed,
		sampling: sampling, kinds: map[string]int{}, journalBytes: map[*Host]int64{}, reached: map[shard.NodeID]map[shard.ID]recovered{}}
	// Of the two runs of a seed, one is crowded.
	r.crowded = (seed%2 == 0) == slices.Equal(shards, splitShards) || os.Getenv("KILORAFT_CROWDED") == "1"
	r.disks.watch = r.copyDisks
	r.c.asynchronous = true
	r.c.env.Idle = func() {
		r.countRetirements()
		r.waitForSyncs()
	}
	for _, n := range r.c.nodes {
		n.wrap = func(vfs.FS) vfs.FS { return r.disks.attach(n.id, n.fs) }
	}
	r.c.config = func(cfg *Config) {
		cfg.LogBytesMax = 8 << 10
		if r.crowded {
			cfg.CrowdedGroups, cfg.journalBytes = -1, 3<<10
			if slices.Equal(shards, splitShards) { // that run writes less
				cfg.journalBytes /= 2
			}
		}
		n := r.c.node(cfg.Node)
		cfg.Transport = &recordingTransport{Transport: cfg.Transport, n: n, f: r.facts}
		inner := cfg.NewMachine
		cfg.NewMachine = func(g *Group, s *storage.ReplicaState) (Machine, error) {
			m, err := inner(g, s)
			if err != nil {
				return nil, err
			}
			return &recordingMachine{testMachine: m.(*testMachine), n: n, f: r.facts}, nil
		}
	}
	return r
}

func (r *crashRun) countRetirements() {
	for _, n := range r.c.nodes {
		if h := n.host; h != nil {
			if h.bytesInJournals() < r.journalBytes[h] {
				r.retirements++
			}
			r.journalBytes[h] = h.bytesInJournals()
		}
	}
}

// waitForSyncs returns when all syncs that groups wait for are done, so that time does not
// overtake the disks.
func (r *crashRun) waitForSyncs() {
	for _, n := range r.c.nodes {
		if n.host == nil {
			continue
		}
		for _, g := range n.host.Groups() {
			for s := g.syncs.last; s != nil && !s.isDone(); {
				time.Sleep(10 * time.Microsecond)
			}
		}
	}
}

func (s *syncRequest) isDone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.done
}

// copyDisks copies the disks before and after an operation.
func (r *crashRun) copyDisks(op diskOp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if op.kind == "sync WAL" {
		if !op.after {
			r.wal++
		}
		if r.wal%r.sampling.wal != 0 && !r.allSyncs {
			return
		}
	} else if op.number%r.sampling.rest != 0 {
		return
	}
	random := uint64(op.number)*2 + r.seed
	if r.allSyncs && op.kind == "sync WAL" && !op.after { // a part of it is there
		for i := range uint64(4) {
			r.kinds["cut WAL"]++
			r.pending = append(r.pending, &crashPoint{op: op, facts: r.facts.at(), unsynced: 50, disk: r.disks.clone(op.node, 50, random<<8+i)})
		}
	}
	p := &crashPoint{op: op, facts: r.facts.at()}
	if op.after { // before it, nothing unsynced is there; after it, a share
		p.unsynced = []int{0, 30, 70, 100}[random/2%4]
	}
	p.disk = r.disks.clone(op.node, p.unsynced, random)
	r.kinds[op.kind]++
	if len(p.facts.started) == r.first && (op.number+r.kinds[op.kind])%r.sampling.cluster == 0 {
		r.clusters++
		p.all = map[shard.NodeID]*vfs.MemFS{}
		for _, n := range r.c.nodes {
			p.all[n.id] = r.disks.clone(n.id, p.unsynced, random+uint64(n.id))
		}
		p.all[op.node] = p.disk.CrashClone(vfs.CrashCloneCfg{})
	}
	r.pending = append(r.pending, p)
}

// sampleAllSyncs includes all syncs of the WAL until the next check.
func (r *crashRun) sampleAllSyncs() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.allSyncs = !raceDetector
}

// check checks all crash points since the last call.
func (r *crashRun) check(phase string) {
	r.c.t.Helper()
	r.mu.Lock()
	points := r.pending
	r.pending, r.allSyncs = nil, false
	r.mu.Unlock()
	for _, p := range points {
		t := &locatedT{TB: r.c.t, where: phase}
		got := checkDisk(t, p, r.facts, r.shards)
		if p.unsynced == 0 {
			r.checkProgress(t, p, got)
		}
		if p.all != nil {
			checkCluster(t, p, r.facts, r.shards)
		}
		if r.c.t.Failed() {
			r.c.t.FailNow()
		}
	}
}

// checkProgress checks that a node's disk is not behind what it was before.
func (r *crashRun) checkProgress(t testing.TB, p *crashPoint, got map[shard.ID]recovered) {
	before := r.reached[p.op.node]
	for id, b := range before {
		g, here := got[id]
		switch {
		case !here || g.replica != b.replica: // removed: its tombstone is checked elsewhere
			if here && g.replica < b.replica {
				t.Errorf("%v: shard %d: replica %d after %d", p, id, g.replica, b.replica)
			}
		case g.term < b.term || g.term == b.term && b.vote != 0 && g.vote != b.vote, g.commit < b.commit, g.applied < b.applied:
			t.Errorf("%v: shard %d was %+v before, and is %+v", p, id, b, g)
		}
	}
	r.reached[p.op.node] = got
}

// crash cuts a node's power and starts the node again.
func (r *crashRun) crash(n *testNode) {
	t := n.host.cfg.Transport.(*recordingTransport)
	left := r.disks.cutPower(n.id, func() {
		r.facts.record(func(m *moment) {
			r.facts.dead[t] = true
			maps.DeleteFunc(m.splitBy, func(k nodeShard, _ shard.ReplicaID) bool { return k.node == n.id })
		})
	})
	n.stop()
	n.fs = left
	n.start()
}

// durable syncs a node, and records how far its replicas must be from then on.
func (r *crashRun) durable(n *testNode) {
	before := map[replicaKey]uint64{}
	for _, id := range r.shards {
		if m := n.machine(id); m != nil && m.state != nil && !m.removed {
			before[replicaKey{n.id, id, m.g.Replica()}] = m.Applied().Index
		}
	}
	tombstones := map[nodeShard]shard.ReplicaID{}
	for _, id := range r.shards {
		ts, found, err := n.engine.Tombstone(id)
		if err != nil {
			r.c.t.Fatal(err)
		}
		if found {
			tombstones[nodeShard{n.id, id}] = ts.NextReplica
		}
	}
	n.sync()
	r.facts.record(func(m *moment) {
		for k, index := range before {
			p := m.acked[k]
			p.applied = max(p.applied, index)
			m.acked[k] = p
		}
		maps.Copy(m.tombstones, tombstones)
	})
}

func (r *crashRun) bootstrap(id shard.ID, nodes ...shard.NodeID) {
	r.c.bootstrap(id, nodes...)
	r.facts.record(func(m *moment) {
		for i, n := range nodes {
			m.started[replicaKey{n, id, shard.ReplicaID(i + 1)}] = true
		}
	})
}

// run goes through elections, snapshots, membership changes, removals and restarts.
func (r *crashRun) run() {
	c := r.c
	r.bootstrap(crashLarge, 1, 2, 3)
	r.bootstrap(crashLone, 1)
	r.bootstrap(crashSmall, 1, 2, 3)
	r.check("bootstrap")

	c.start()
	for i := range 6 {
		for _, id := range crashShards {
			c.put(id, fmt.Sprintf("k%d=%d", i%4, i))
		}
	}
	r.check("append and apply")

	l := c.waitLeader(crashLarge)
	moved := false
	l.group(crashLarge).TransferLeader(shard.ReplicaID(l.id%3+1), func(error) { moved = true })
	c.until("the transfer is over", func() bool { return moved })
	c.put(crashLarge, "transferred=leader")
	r.crash(c.waitLeader(crashSmall))
	for _, id := range crashShards {
		c.put(id, "leader=crashed")
	}
	r.check("elections")

	for _, step := range []struct {
		id   shard.ID
		size int
	}{{crashSmall, 200}, {crashLarge, 10 << 10}} {
		c.put(step.id, "before=the snapshot")
		far := c.node(c.waitLeader(step.id).id%3 + 1)
		installs := far.machine(step.id).installs
		c.leaveBehind(step.id, far, step.size)
		r.check("truncation")
		c.heal()
		c.mustAgree(step.id)
		if far.machine(step.id).installs == installs {
			c.t.Fatalf("shard %d: no snapshot was installed", step.id)
		}
		c.put(step.id, "after=the snapshot")
		r.durable(far)
		r.check(fmt.Sprintf("snapshot with values of %d bytes", step.size))
	}

	from := c.node(c.waitLeader(crashLarge).id%3 + 1)
	old := c.replaceVoter(crashLarge, from.id, 4)
	r.check("membership changes")
	c.changeUntilApplied(crashLarge, shard.Change{Kind: shard.RemoveLearner, Replica: old})
	c.until("the removed replica is gone", func() bool { return from.free(crashLarge) })
	r.durable(from)
	r.check("removal")
	r.crash(from)
	c.addLearner(crashLarge, from.id)
	c.put(crashLarge, "came=back")
	r.durable(from)
	r.check("the same node again")

	for _, n := range c.nodes {
		n.stop()
		n.start()
		for _, id := range crashShards {
			c.put(id, fmt.Sprintf("restarted=%d", n.id))
		}
	}
	for _, id := range crashShards {
		c.mustAgree(id)
	}
	r.check("restarts")

	r.replaceManifest(c.node(1))
	r.check("a new manifest")
}

// replaceManifest writes and compacts until a running node has begun a new manifest.
func (r *crashRun) replaceManifest(n *testNode) {
	current := func() string {
		names, _ := n.fs.List("store")
		return slices.Max(slices.DeleteFunc(names, func(name string) bool { return fileKind(name) != "manifest" }))
	}
	for i, first := 0, current(); current() == first; i++ {
		r.c.put(crashLone, fmt.Sprintf("flushed=%d", i))
		if err := n.engine.CompactReplica(r.c.t.Context(), crashLone, testSpan(crashLone)); err != nil || i == 20 {
			r.c.t.Fatalf("no new manifest after %d compactions: %v", i, err)
		}
	}
	r.c.put(crashLone, "manifest=new")
}

// After a crash at any moment each store opens again, twice. It has everything that its replicas
// have acknowledged, and the data of exactly its applied index. From any such moment the cluster
// goes on with everything that was committed. KILORAFT_CRASH_SEEDS=n does n runs, and checks
// every operation.
func TestCrashPoints(t *testing.T) {
	cputest.Long(t)
	// Whatever has nothing to do with splits is checked in the run without them.
	seeds, sampling, splitSampling := 1, crashSampling{wal: 6, rest: 1, cluster: 5}, crashSampling{wal: 40, rest: 10, cluster: 25}
	if raceDetector { // it makes each check ten times as long
		sampling, splitSampling = crashSampling{wal: 60, rest: 1, cluster: 50}, crashSampling{wal: 100, rest: 20, cluster: 50}
	}
	if text := os.Getenv("KILORAFT_CRASH_SEEDS"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		seeds, sampling = n, crashSampling{wal: 1, rest: 1, cluster: 3}
		splitSampling = sampling
	}
	points, clusters, kinds := 0, 0, map[string]int{}
	count := func(r *crashRun) {
		for kind, n := range r.kinds {
			kinds[kind] += n
			points += n
		}
		clusters += r.clusters
		if r.crowded && r.retirements < 10 {
			t.Errorf("seed %d, shards %v: only %d generations of journals were retired", r.seed, r.shards, r.retirements)
		}
	}
	for seed := range seeds {
		r := newCrashRun(t, uint64(seed+1), sampling, crashShards, 7)
		r.run()
		count(r)
		r = newCrashRun(t, uint64(seed+1), splitSampling, splitShards, 3)
		r.runSplits()
		count(r)
	}
	var by []string
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		by = append(by, fmt.Sprintf("%s=%d", strings.ReplaceAll(kind, " ", "-"), kinds[kind]))
	}
	if points < 300*seeds {
		t.Errorf("only %d crash points", points)
	}
	fmt.Printf("crash: points=%d %s clusters=%d ok\n", points, strings.Join(by, " "), clusters)
}
