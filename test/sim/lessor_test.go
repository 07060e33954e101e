package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// lessorTest is a simulated cluster with one client, which a test drives call by call. Its clocks are exact.
type lessorTest struct {
	*Scenario
	t      *testing.T
	client *router.Router
	values int
}

func newLessorTest(t *testing.T, nodes, shards int) *lessorTest {
	cfg := config(t, firstSeed)
	cfg.Nodes, cfg.UserShards, cfg.Bootstrap, cfg.Faults = nodes, shards, new(false), new(Faults)
	cfg.Workload = &WorkloadConfig{Clients: 1}
	cfg.PinRandom(cfg.Seed)
	r, err := newRun(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.close() })
	r.cluster.sweeps.StepKeys = 0 // the default: leases have thousands of keys here
	r.cluster.Start()
	s := &lessorTest{Scenario: &Scenario{r}, t: t, client: r.workload.clients[0].core}
	s.wait(5 * time.Second)
	return s
}

func (s *lessorTest) runFor(d time.Duration, done func() bool) bool {
	s.t.Helper()
	ok, err := s.run.runFor(d, done)
	if err = errors.Join(err, s.run.checker.Err()); err != nil {
		s.t.Fatal(err)
	}
	return ok
}

func (s *lessorTest) wait(d time.Duration) { s.runFor(d, nil) }

func (s *lessorTest) until(done func() bool) {
	s.t.Helper()
	if !s.runFor(time.Minute, done) {
		s.t.Fatal("it did not happen within a minute")
	}
}

// lessorCall is a command on its way.
type lessorCall struct {
	s      *lessorTest
	ended  bool
	result shard.Result
	err    error
}

func (c *lessorCall) end(res shard.Result, err error) {
	c.ended, c.result, c.err = true, res.Clone(), err
}

func (s *lessorTest) send(cmd shard.Command) *lessorCall {
	c := &lessorCall{s: s}
	if cmd.Kind == shard.KindRevoke {
		s.run.checker.writes.leases.revokes[cmd.Leases.ID]++
	}
	s.client.Do(cmd, 0, c.end)
	return c
}

// sendTo makes one attempt at a node's replica of the meta shard.
func (s *lessorTest) sendTo(n *Node, execute func(shard.Request, func(shard.Response)), cmd shard.Command) *lessorCall {
	c := &lessorCall{s: s}
	r, _ := s.replica(n, shard.MetaID)
	target := shard.Target{Shard: shard.MetaID, EpochVersion: shard.FirstVersion, Replica: r.Self(), Term: r.Leadership().Term}
	execute(shard.Request{Target: target, Command: shard.AppendCommand(nil, &cmd)}, func(p shard.Response) { c.end(p.Result, p.Err) })
	return c
}

func (c *lessorCall) outcome() error {
	c.s.t.Helper()
	c.s.until(func() bool { return c.ended })
	return c.err
}

func (c *lessorCall) expect(want error) shard.Result {
	c.s.t.Helper()
	if err := c.outcome(); !errors.Is(err, want) {
		c.s.t.Fatalf("got %v, want %v", err, want)
	}
	return c.result
}

func (c *lessorCall) leases() shard.LeaseResult {
	c.s.t.Helper()
	res, err := shard.DecodeLeaseResult(c.expect(nil).Value)
	if err != nil {
		c.s.t.Fatal(err)
	}
	return res
}

func (s *lessorTest) command(kind shard.Kind, id shard.LeaseID, ttl time.Duration) shard.Command {
	return shard.Command{Kind: kind, Leases: &shard.LeaseRequest{ID: id, IDs: []shard.LeaseID{id}, TTL: ttl}}
}

func (s *lessorTest) ask(kind shard.Kind, id shard.LeaseID) *lessorCall {
	return s.send(s.command(kind, id, 0))
}

func (s *lessorTest) grant(id shard.LeaseID, ttl time.Duration) {
	s.t.Helper()
	s.send(s.command(shard.KindGrant, id, ttl)).expect(nil)
}

// key returns the i-th key. Neighbours are in different shards.
func (s *lessorTest) key(i int) []byte { return shard.UserKey(fmt.Append([]byte{byte(i * 101)}, i)) }

// put writes count keys by one command.
func (s *lessorTest) put(id shard.LeaseID, first, count int) *lessorCall {
	c := shard.Command{Kind: shard.KindBatch}
	for i := range count {
		s.values++
		c.Then = append(c.Then, shard.BatchOp{Kind: shard.KindPut, Key: s.key(first + i), Value: fmt.Append(nil, s.values), Lease: id})
	}
	if o := c.Then[0]; count == 1 {
		c = shard.Command{Kind: o.Kind, Key: o.Key, Value: o.Value, Lease: id}
	}
	return s.send(c)
}

// expectKeys checks the first keys: x has a value, - has none, ? is not read.
func (s *lessorTest) expectKeys(want string) {
	s.t.Helper()
	for i, c := range want {
		if c != '?' && s.send(shard.Command{Kind: shard.KindGet, Key: s.key(i)}).expect(nil).Found != (c == 'x') {
			s.t.Fatalf("key %d is not as in %s", i, want)
		}
	}
}

// deletions returns how many of the first keys were deleted at each revision, in ascending order of these numbers.
func (s *lessorTest) deletions(keys int) (counts []int) {
	s.wait(time.Second) // for followers
	v := s.run.cluster.nodes[0].engine.NewView()
	defer v.Close()
	byRevision := map[shard.Revision]int{}
	for i := range keys {
		versions, err := v.Versions(s.key(i), 100)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, x := range versions {
			if x.Header.Tombstone && !x.Header.Marker {
				byRevision[x.Revision]++
			}
		}
	}
	for _, n := range byRevision {
		counts = append(counts, n)
	}
	slices.Sort(counts)
	return counts
}

func (s *lessorTest) metaLeader() *Node {
	s.until(func() bool { return s.Leader(shard.MetaID) != nil })
	return s.Leader(shard.MetaID)
}

func (s *lessorTest) crashMetaLeader() {
	n := s.metaLeader()
	n.Crash(false, 0)
	s.metaLeader()
	n.Start()
}

func TestLeaseExpiresOnTime(t *testing.T) {
	s := newLessorTest(t, 3, 3)
	s.grant(1, 3*time.Second)
	s.grant(2, shard.LeaseTTLMax)
	s.put(1, 0, 3).expect(nil)
	s.put(2, 3, 1).expect(nil)
	for _, n := range s.run.cluster.nodes {
		n.disk.full.Store(true) // which does not keep a lease from ending
	}
	for range 3 {
		s.ask(shard.KindKeepAlive, 1)
		s.wait(2900 * time.Millisecond)
	}
	s.expectKeys("xxxx")
	s.wait(400 * time.Millisecond)
	s.expectKeys("---x")
	if err := s.put(2, 0, 1).outcome(); !errors.As(err, new(*shard.DiskFullError)) {
		t.Errorf("the disks are not full: %v", err)
	}
}

// Two revokes and the expiry meet, and the leader dies at one moment of the end after the other.
func TestLeaseEndsOnce(t *testing.T) {
	s := newLessorTest(t, 3, 3)
	const rounds, keys = 12, 6
	for round := range rounds {
		s.grant(1, 2*time.Second) // the same ID each time: nothing of an earlier end may touch its keys
		expiry := s.run.loop.now + 2*time.Second
		s.put(1, 0, keys).expect(nil)
		s.wait(time.Second)
		s.expectKeys("xxxxxx")
		s.wait(expiry - s.run.loop.now - 3*time.Millisecond)
		first, second := s.ask(shard.KindRevoke, 1), s.ask(shard.KindRevoke, 1)
		s.wait(time.Duration(round) * 3 * time.Millisecond)
		s.crashMetaLeader()
		for _, revoke := range []*lessorCall{first, second} {
			if err := revoke.outcome(); err != nil && err != shard.ErrLeaseNotFound { // it may arrive after the expiry
				t.Fatal(err)
			}
			s.expectKeys("------")
		}
		s.ask(shard.KindRevoke, 1).expect(shard.ErrLeaseNotFound)
		s.wait(2 * time.Second)
	}
	deleted := 0
	for _, n := range s.deletions(keys) {
		deleted += n
	}
	if deleted != rounds*keys {
		t.Errorf("%d deletions, want %d", deleted, rounds*keys)
	}
}

// A put or a transaction is refused, or its keys are gone when the revoke returns.
func TestPutRacesLeaseEnd(t *testing.T) {
	cputest.Long(t)
	s := newLessorTest(t, 3, 3)
	outcomes := map[error]int{}
	for round := range 100 {
		s.grant(1, time.Hour)
		puts := []*lessorCall{s.put(1, 0, 1), s.put(1, 1, 1), s.put(1, 2, 3)}
		s.wait(time.Duration(round) * 200 * time.Microsecond)
		revoke := s.ask(shard.KindRevoke, 1)
		s.wait(time.Duration(round%10) * time.Millisecond)
		puts = append(puts, s.put(1, 5, 1))
		revoke.expect(nil)
		for _, p := range puts {
			outcomes[p.outcome()]++
		}
		s.expectKeys("------")
	}
	if len(outcomes) != 2 || outcomes[nil] == 0 || outcomes[shard.ErrLeaseNotFound] == 0 {
		t.Errorf("outcomes of the puts: %v", outcomes)
	}
}

// Keys leave a lease at one moment of its end after the other.
func TestKeyMovesToAnotherLease(t *testing.T) {
	s := newLessorTest(t, 3, 3)
	s.grant(2, time.Hour)
	for round := range 40 {
		s.grant(1, time.Hour)
		s.put(1, 0, 3).expect(nil)
		revoke := s.ask(shard.KindRevoke, 1)
		s.wait(time.Duration(round) * 500 * time.Microsecond)
		for _, c := range []*lessorCall{s.put(2, 1, 1), s.put(0, 2, 1), revoke} {
			c.expect(nil)
		}
		s.expectKeys("-xx")
	}
	s.ask(shard.KindRevoke, 2).expect(nil)
	s.expectKeys("--x")
}

func TestLeasesSurviveMetaFailover(t *testing.T) {
	s := newLessorTest(t, 3, 3)
	const neverRenewed, renewed, short = 1, 2, 3
	s.grant(neverRenewed, 90*time.Second)
	s.grant(renewed, 90*time.Second)
	s.ask(shard.KindKeepAlive, renewed).expect(nil)
	s.wait(60 * time.Second)
	s.grant(short, 10*time.Second)
	for i := range 3 {
		s.put(shard.LeaseID(i+1), i, 1).expect(nil)
	}
	s.wait(9 * time.Second)
	s.crashMetaLeader()
	elected := s.run.loop.now
	for _, then := range []struct {
		seconds time.Duration
		keys    string
	}{{1, "xxx"}, {3, "xx-"}, {20, "xx-"}, {23, "---"}} {
		s.wait(elected + then.seconds*time.Second - s.run.loop.now)
		s.expectKeys(then.keys)
	}
}

// One holder has died, and the other one renews whenever there is a leader.
func TestLeaseEndsThoughLeadersKeepChanging(t *testing.T) {
	for name, change := range map[string]func(*lessorTest){
		"crash": (*lessorTest).crashMetaLeader,
		"restart of all": func(s *lessorTest) {
			for _, n := range s.run.cluster.nodes {
				n.Crash(false, 0)
			}
			s.wait(20 * time.Second)
			for _, n := range s.run.cluster.nodes {
				n.Start()
			}
			s.metaLeader()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLessorTest(t, 3, 1)
			const dead, living = 1, 2
			for id := range shard.LeaseID(2) {
				s.grant(id+1, 12*time.Second)
				s.put(id+1, int(id), 1).expect(nil)
				s.ask(shard.KindKeepAlive, id+1).expect(nil)
			}
			s.wait(time.Second)
			for range 5 {
				change(s)
				s.wait(3 * time.Second)
				s.ask(shard.KindKeepAlive, living).expect(nil)
			}
			s.ask(shard.KindTimeToLive, dead).expect(shard.ErrLeaseNotFound)
			s.wait(time.Second)
			s.expectKeys("-x")
		})
	}
}

// A shard with one of the keys is between two leaders.
func TestSmallLeaseEndsAtOneRevisionDuringAnElection(t *testing.T) {
	s := newLessorTest(t, 3, 6)
	const keys = 12
	s.grant(1, time.Hour)
	s.put(1, 0, keys).expect(nil)
	s.wait(time.Second)
	shards := s.run.cluster.shards()
	n := s.Leader(shards[slices.IndexFunc(shards, func(d shard.Descriptor) bool { return s.Leader(d.ID) != s.metaLeader() })].ID)
	n.Crash(false, 0)
	revision := s.ask(shard.KindRevoke, 1).expect(nil).Revision
	n.Start()
	s.put(0, keys, 1).expect(nil)
	s.wait(3 * time.Second)
	if got := s.deletions(keys); !slices.Equal(got, []int{keys}) {
		t.Errorf("the keys were deleted so: %v", got)
	}
	for at, want := range map[shard.Revision]bool{revision - 1: true, revision: false} {
		if found := s.send(shard.Command{Kind: shard.KindGet, Key: s.key(0), Revision: at}).expect(nil).Found; found != want {
			t.Errorf("the revoke answers with revision %d; found at %d: %v", revision, at, found)
		}
	}
}

func TestDeposedLessorAnswersNothing(t *testing.T) {
	s := newLessorTest(t, 3, 1)
	s.grant(1, time.Minute)
	old := s.metaLeader()
	release := s.PauseIsolated(old)
	s.ask(shard.KindRevoke, 1).expect(nil)
	keepAlive := s.sendTo(old, old.store().Execute, s.command(shard.KindKeepAlive, 1, 0))
	dead := s.sendTo(old, old.store().ExecuteTrusted, s.command(shard.KindDeadLeases, 1, 0))
	release()
	if keepAlive.outcome() == nil || dead.outcome() == nil {
		t.Errorf("keep-alive: %v; question: %v", keepAlive.err, dead.err)
	}
}

func TestRepeatedGrantFindsItsLease(t *testing.T) {
	s := newLessorTest(t, 3, 1)
	for round := range 8 {
		chosen, given := s.send(s.command(shard.KindGrant, 0, time.Hour)), s.send(s.command(shard.KindGrant, shard.LeaseID(1+round), time.Hour))
		s.wait(time.Duration(round) * time.Millisecond)
		s.crashMetaLeader()
		chosen.expect(nil)
		given.expect(nil)
		s.wait(2 * time.Second)
		if all := s.ask(shard.KindListLeases, 0).leases().Leases; len(all) != 2*(round+1) {
			t.Fatalf("round %d: %+v", round, all)
		}
	}
}

func TestLessorRefusesLateAndForbiddenCommands(t *testing.T) {
	s := newLessorTest(t, 3, 1)
	s.grant(1, time.Hour)
	n, revoke := s.metaLeader(), s.command(shard.KindRevoke, 1, 0)
	older, _ := n.store().OpenStream(7, 1, false)
	newer, _ := n.store().OpenStream(7, 2, false)
	s.sendTo(n, older.Execute, revoke).expect(shard.ErrDropped)
	ofEarlierTerm := func(q shard.Request, reply func(shard.Response)) {
		q.Target.Term--
		newer.Execute(q, reply)
	}
	if err := s.sendTo(n, ofEarlierTerm, revoke).outcome(); !errors.As(err, new(*shard.NotLeaderError)) {
		t.Errorf("a revoke of an earlier term: %v", err)
	}
	for _, kind := range []shard.Kind{shard.KindDeadLeases, shard.KindEndOrphans, shard.KindFindLeased} {
		if err := s.sendTo(n, newer.Execute, shard.Command{Kind: kind, Leases: &shard.LeaseRequest{Closed: 1}}).outcome(); !errors.As(err, new(*shard.InvalidError)) {
			t.Errorf("kind %d from a client: %v", kind, err)
		}
	}
}

func TestLargeLeaseEndsAtOneRevision(t *testing.T) {
	cputest.Long(t)
	s := newLessorTest(t, 3, 3)
	const keys = 5500 // more than a node finds at once
	s.grant(1, time.Hour)
	s.grant(2, time.Hour)
	for first := 0; first < keys; first += 500 {
		s.put(1, first, 500).expect(nil)
	}
	s.put(2, keys, 7).expect(nil)
	listed := 0
	for from := (shard.LeasedKey{Lease: 1}); from.Lease != 0; {
		page := s.send(shard.Command{Kind: shard.KindLeaseKeys, Leases: &shard.LeaseRequest{From: from}}).leases()
		listed, from = listed+len(page.Keys), page.Next
	}
	for _, c := range []*lessorCall{s.ask(shard.KindRevoke, 1), s.ask(shard.KindRevoke, 2)} {
		c.expect(nil)
	}
	s.wait(time.Second) // a revoke is answered at the decision, before the sweeps
	if got := s.deletions(keys + 7); listed != keys || !slices.Equal(got, []int{7, keys}) {
		t.Errorf("%d keys were listed, and deleted so: %v", listed, got)
	}
	s.wait(time.Minute)
	if page, err := s.run.cluster.nodes[0].engine.SweepLeaseIndex(nil); err != nil || page.Removed+len(page.Valid) > 0 {
		t.Errorf("the index was not swept: %d stale entries, %v", page.Removed, err)
	}
}

func TestLeaseEndWakesOnlyShardsWithItsKeys(t *testing.T) {
	s := newLessorTest(t, 3, 8)
	s.grant(1, time.Hour)
	s.put(1, 0, 1).expect(nil)
	s.wait(20 * time.Second)
	s.ask(shard.KindRevoke, 1).expect(nil)
	for _, d := range s.run.cluster.shards()[1:] {
		if r, _ := s.replica(s.Leader(d.ID), d.ID); r.Group().Status().Asleep == d.Span.Contains(s.key(0)) {
			t.Errorf("shard %d: asleep: %v", d.ID, r.Group().Status().Asleep)
		}
	}
}

// The keys in other shards are deleted when no election can be the reason. The lease stays until the shard is back, also under a new leader.
func TestLeaseEndsAroundAnUnavailableShard(t *testing.T) {
	s := newLessorTest(t, 5, 3)
	s.grant(1, time.Hour)
	s.put(1, 0, 3).expect(nil)
	s.wait(time.Second)
	cluster := s.run.cluster
	var down []*Node // a majority of the shard of key 2, and not of that of key 0
	for _, r := range cluster.descriptorOf(s.key(2)).Replicas {
		if _, shared := cluster.descriptorOf(s.key(0)).ReplicaOn(r.Node); !shared && len(down) < 2 {
			down = append(down, cluster.nodeNamed(cluster.nodeName(r.Node)))
			down[len(down)-1].Crash(false, 0)
		}
	}
	s.wait(3 * time.Second)
	revoke := s.ask(shard.KindRevoke, 1)
	s.wait(6 * time.Second)
	s.expectKeys("x")
	s.wait(6 * time.Second)
	s.expectKeys("-")
	revoke.expect(shard.ErrUndetermined)
	s.send(s.command(shard.KindGrant, 1, time.Hour)).expect(shard.ErrLeaseExists)
	old := s.metaLeader()
	old.Crash(false, 0)
	for _, n := range append(down, old) {
		n.Start()
	}
	s.wait(10 * time.Second)
	s.expectKeys("---")
	s.grant(1, time.Hour)
}

func TestKeysOfALostLeaseAreDeleted(t *testing.T) {
	s := newLessorTest(t, 3, 3)
	for id := range shard.LeaseID(2) {
		s.grant(id+1, time.Hour)
		s.put(id+1, int(id), 1).expect(nil)
	}
	n := s.metaLeader()
	s.run.checker.ignore = func(err error) bool { return strings.Contains(err.Error(), "its lease "+shard.LeaseID(1).String()) }
	loseRecord := shard.Command{Kind: shard.KindDelete, Key: []byte("\x01lease/\x00\x00\x00\x00\x00\x00\x00\x01")} // as a recovery may
	s.sendTo(n, n.store().ExecuteTrusted, loseRecord).expect(nil)
	s.crashMetaLeader()
	s.wait(5 * time.Second)
	s.expectKeys("xx")
	n = s.metaLeader()
	s.sendTo(n, n.store().ExecuteTrusted, shard.Command{Kind: shard.KindEndOrphans, Leases: &shard.LeaseRequest{IDs: []shard.LeaseID{1, 2}}}).expect(nil)
	s.wait(time.Second)
	s.expectKeys("-x")
}

func TestLeaseWithFewKeysInManyShardsNeedsNoSweep(t *testing.T) {
	const keys = 256
	s := newLessorTest(t, 3, shard.TransactionShardsMax+6)
	s.grant(1, time.Hour)
	s.put(1, 0, keys).expect(nil)
	s.ask(shard.KindRevoke, 1).expect(nil)
	if got, steps := s.deletions(keys), s.run.checker.writes.sweeps.steps; !slices.Equal(got, []int{keys}) || steps > 0 {
		t.Errorf("the keys were deleted so: %v, in %d steps of sweeps", got, steps)
	}
}

func TestPlannedHandoverCostsALeaseNoTime(t *testing.T) {
	const ttl = time.Hour
	for name, handOver := range map[string]func(n *Node, target shard.ReplicaID){
		"transfer": func(n *Node, to shard.ReplicaID) { n.node.TransferLeadership(shard.MetaID, to, func(error) {}) },
		"stop":     func(n *Node, _ shard.ReplicaID) { n.node.HandOver(time.Minute, func(int) {}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newLessorTest(t, 3, 1)
			s.wait(time.Minute) // a young term logs its clock often
			s.grant(1, ttl)
			granted := s.run.loop.Now()
			s.wait(5 * time.Second)
			old := s.metaLeader()
			r, _ := s.replica(old, shard.MetaID)
			handOver(old, r.Self()%3+1)
			s.until(func() bool { return !r.Leadership().Leading })
			left := s.ask(shard.KindTimeToLive, 1).leases().Leases[0].Remaining
			if lost := left - (ttl - (s.run.loop.Now() - granted)); lost > 200*time.Millisecond {
				t.Errorf("the lease is %v late", lost)
			}
		})
	}
}
