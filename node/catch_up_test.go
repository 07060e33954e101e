package node

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/internal/storetest"
	"github.com/kiloraft/kiloraft/placement"
	"github.com/kiloraft/kiloraft/placement/driver"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/replica/replicatest"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

// lagRound is a report on shard 2, which has replicas on nodes 1 to 3. Node 1 leads it, and node 3 is judged.
type lagRound struct {
	ms                  int
	term, commit, match uint64 // term 0: there is no leader
	want                string
}

func TestLags(t *testing.T) {
	const behind, waits, replaces = "catching up in 1 shard", "waits for a leader", "replaces a lost store"
	for name, c := range map[string]struct {
		role   shard.Role
		lost   []shard.NodeID
		rounds []lagRound
	}{
		"a quiet shard":   {rounds: []lagRound{{0, 1, 9, 9, ""}}},
		"one large entry": {rounds: []lagRound{{0, 1, 9, 8, behind}, {60_000, 1, 9, 8, behind}, {61_000, 1, 9, 9, ""}}},
		"steady writes": {rounds: []lagRound{{0, 1, 1000, 10, behind}, {500, 1, 2000, 1100, ""},
			{5500, 1, 9000, 8000, ""}}},
		"an old target does not count": {rounds: []lagRound{{0, 1, 100, 10, behind}, {1000, 1, 200, 20, behind},
			{2000, 1, 300, 150, behind}, {3000, 1, 400, 300, ""}}},
		"it falls behind": {rounds: []lagRound{{0, 1, 9, 9, ""}, {5000, 1, 50, 9, ""}, {7000, 1, 70, 9, ""},
			{10_000, 1, 90, 9, behind}, {11_000, 1, 95, 90, ""}}},
		"a new leader": {rounds: []lagRound{{0, 1, 9, 9, ""}, {5000, 2, 10, 0, ""}, {10_000, 2, 10, 0, behind}}},
		"a new leader while it is behind": {rounds: []lagRound{{20_000, 1, 9, 1, behind}, {21_000, 0, 0, 0, waits},
			{22_000, 2, 10, 0, behind}}},
		"no leader at the start": {rounds: []lagRound{{0, 0, 0, 0, waits}, {9000, 0, 0, 0, waits},
			{10_000, 0, 0, 0, ""}}},
		"no leader any more": {rounds: []lagRound{{0, 1, 9, 1, behind}, {9000, 0, 0, 0, waits},
			{10_000, 0, 0, 0, ""}}},
		"an election later": {rounds: []lagRound{{0, 1, 9, 9, ""}, {5000, 0, 0, 0, ""}}},
		"a learner":         {role: shard.Learner, rounds: []lagRound{{0, 1, 9, 0, ""}}},
		"a lost store": {role: shard.Learner, lost: []shard.NodeID{2},
			rounds: []lagRound{{0, 1, 9, 9, replaces}}},
		"a lost store without voters": {lost: []shard.NodeID{7}, rounds: []lagRound{{0, 1, 9, 9, ""}}},
	} {
		l := lags{self: 3}
		d := shard.Descriptor{ID: 2, Replicas: []shard.Replica{{ID: 1, Node: 1, Role: shard.Voter},
			{ID: 2, Node: 2, Role: shard.Voter}, {ID: 3, Node: 3, Role: max(c.role, shard.Voter)}}}
		for _, r := range c.rounds {
			reports := []driver.Report{{Replicas: []driver.ReplicaReport{{Descriptor: d, Term: r.term,
				Leading: r.term > 0, Commit: r.commit,
				Progress: []placement.Progress{{Replica: 3, Match: r.match}}}}}}
			err := l.judge(time.Duration(r.ms)*time.Millisecond, reports, []shard.ID{2}, c.lost)
			if (err == nil) != (r.want == "") || (err != nil && !strings.Contains(err.Error(), r.want)) {
				t.Errorf("%s: %+v: %v", name, r, err)
			}
		}
	}
}

func TestProgressOfANodeThatIsBehind(t *testing.T) {
	type progress = placement.Progress
	for name, c := range map[string]struct {
		own, other progress       // in the last round; before it node 3 had the index 5, and then a new leader knew of none
		lost       []shard.NodeID // before the last round
		want       bool
	}{
		"the leader finds its index again": {own: progress{Match: 5}, other: progress{Match: 9}},
		"it gets an entry":                 {own: progress{Match: 6}, want: true},
		"it is only offered a snapshot":    {own: progress{Snapshot: true, Active: true}},
		"another node gets a snapshot":     {other: progress{Snapshot: true, Active: true}, want: true},
		"a dead node needs a snapshot":     {other: progress{Snapshot: true}},
		"a lost voter is replaced":         {lost: []shard.NodeID{2}, want: true},
	} {
		l := lags{self: 3}
		d := shard.Descriptor{ID: 2, Replicas: []shard.Replica{{ID: 2, Node: 2, Role: shard.Voter},
			{ID: 3, Node: 3, Role: shard.Voter}}}
		round := func(now time.Duration, own, other progress, lost []shard.NodeID) {
			own.Replica, other.Replica = 3, 2
			leader := driver.ReplicaReport{Descriptor: d, Leading: true, Commit: 9, Progress: []progress{own, other}}
			if l.judge(now, []driver.Report{{Replicas: []driver.ReplicaReport{leader}}}, nil, lost) == nil {
				t.Errorf("%s: it has caught up", name)
			}
		}
		round(0, progress{Match: 5}, progress{}, c.lost)
		round(time.Second, progress{}, progress{}, c.lost)
		round(time.Minute, c.own, c.other, nil)
		if (l.progressAt == time.Minute) != c.want {
			t.Errorf("%s: the last progress was at %v", name, l.progressAt)
		}
	}
}

func TestLagsAskForTheShardsOfRemovedReplicas(t *testing.T) {
	l := lags{self: 3}
	leads := func(id shard.ID, voter shard.NodeID) driver.ReplicaReport {
		d := shard.Descriptor{ID: id, Replicas: []shard.Replica{{ID: 1, Node: voter, Role: shard.Voter}}}
		return driver.ReplicaReport{Descriptor: d, Term: 1, Leading: true}
	}
	own, removed := leads(2, 3), leads(5, 1)
	for round, reported := range [][]driver.ReplicaReport{{own}, {own, removed}} {
		err := l.judge(0, []driver.Report{{Replicas: reported}}, []shard.ID{2, 5}, nil)
		f := l.filter([]shard.NodeID{2})
		asked := slices.Equal(f.Nodes, []uint64{3, 2}) && slices.Equal(f.Shards, []uint64{5, uint64(shard.MetaID)})
		if !asked || (err == nil) != (round == 1) {
			t.Errorf("round %d: %v; then it asks for %v", round, err, f)
		}
	}
}

func TestStallWaitOutlastsALongElectionTimeout(t *testing.T) {
	engine, _ := storetest.Open(t)
	wants := map[time.Duration]time.Duration{0: 30 * time.Second, 20 * time.Second: 68 * time.Second}
	for election, want := range wants {
		env := routertest.NewEnv(1)
		n := &Node{cfg: Config{Env: env, Raft: RaftConfig{ElectionTimeout: election}}, members: &Members{}}
		n.started = env.Now()
		n.store = replica.NewStore(replicatest.Config(env, engine, env.NewQueue("reads")))
		n.store.Close() // only its disks are asked
		n.members.roster.Store(new(catalog.Roster))
		n.catchUp.node = n
		n.standing.init(n)
		n.catchUp.verdict.Store(&catchUpVerdict{since: n.started, progressAt: n.started})
		for env.Now() < n.started+time.Hour && !errors.Is(n.catchUp.withStall(errNotCompared), describe.ErrStalled) {
			env.Advance(time.Second)
			n.learnStanding(env.Now(), nil)
		}
		if took := env.Now() - n.started; took != want {
			t.Errorf("an election timeout of %v: stalled after %v, want %v", election, took, want)
		}
	}
}
