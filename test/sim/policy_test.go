package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// policyScenarios run on three nodes of today's version, and on as many more as they need to join.
var policyScenarios = map[string]struct {
	script  func(upgrade)
	joiners int
	shards  int // of users; 0: one
}{
	"RevokeWithNodeCutOff": {script: revokeWithNodeCutOff},
	"RevokeWithNodePaused": {script: revokeWithNodePaused},
	"RevokeWithNodeFrozen": {script: revokeWithNodeFrozen, shards: 2},
	"RevokeWithClockAhead": {script: revokeWithClockAhead},
	"WriteDuringChanges":   {script: writeDuringChanges, shards: 2},
	"RecordFallsBehind":    {script: recordFallsBehind},
	"HearsFromItsStore":    {script: hearsFromItsStore},
	"RevokedRootWrites":    {script: revokedRootWrites},
	"ChangesShareACommit":  {script: changesShareACommit},
	"EnableWithNodeDown":   {script: enableWithNodeDown},
	"RestartWithoutMeta":   {script: restartWithoutMeta},
	"JoinDuringEnable":     {script: joinDuringEnable, joiners: 2},
	"RecoverKeepsPolicy":   {script: recoverKeepsPolicy},
	"LargestPolicy":        {script: largestPolicy},
}

// policyUnderFaults is the name of runs with random faults and random changes of the policy.
const policyUnderFaults = "PolicyUnderFaults"

func policyConfig(t *testing.T, seed uint64, scenario string) (Config, bool) {
	cfg := config(t, seed)
	cfg.Policy = true
	s, scripted := policyScenarios[scenario]
	if scripted {
		cfg.Nodes, cfg.UserShards, cfg.Bootstrap, cfg.GC = 3+s.joiners, 1, new(s.joiners > 0), &GCConfig{}
		if s.shards > 0 {
			cfg.UserShards = s.shards
		}
		cfg.Workload = &WorkloadConfig{Clients: 1, Concurrent: 1, Keys: 2, ValueBytes: 40, Think: time.Second, RawClientInterval: time.Second}
		cfg.Scenario = Scripted(func(script *Script) {
			u := upgrade{script, script.run.cluster, &script.run.checker.versions}
			s.script(u)
			u.setSetting(catalog.PlacementPaused, "false")
		})
	}
	return cfg, scripted || scenario == policyUnderFaults
}

func TestPolicyScenarios(t *testing.T) {
	cputest.Long(t)
	names := append(slices.Sorted(maps.Keys(policyScenarios)), policyUnderFaults)
	if raceDetector {
		names = names[:1]
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) { runSeed(t, scenarioConfig(t, firstSeed, name)) })
	}
}

// revokeWithNodeCutOff also has the slowest clock on the node that is cut off, and the fastest on the one that waits for it.
func revokeWithNodeCutOff(u upgrade) {
	called, cutOff := u.nodes[0], u.nodes[2]
	called.clockRate, cutOff.clockRate = exactClockRate+clockDriftMaxPPM, exactClockRate-clockDriftMaxPPM
	u.restart(called, called.binary)
	u.restart(cutOff, cutOff.binary)
	u.enableWithLeader(called)
	u.requireQuickChange(called, revokeRoot("ann"))

	u.awaitPolicyAnswer(cutOff)
	u.isolate(cutOff)
	u.requireChange(called, revokeRoot("bob"))
	u.Require(!hasValidCopy(cutOff), "the node that is cut off is not stale")

	told := false
	cutOff.node.Policy().Subscribe(func() { told = hasValidCopy(cutOff) })
	u.net.Heal()
	u.Until("the node serves again, and has said so", func() bool { return told })
}

// revokeWithNodePaused pauses a node that has the answer to its read, and has not looked at it.
func revokeWithNodePaused(u upgrade) {
	called, paused := u.nodes[0], u.nodes[2]
	u.enableWithLeader(called)
	u.awaitPolicyAnswer(paused)
	release := u.PauseIsolated(paused)
	u.requireChange(called, revokeRoot("ann"))
	release()
	u.Sleep(time.Second)
}

// revokeWithNodeFrozen deletes a user while a node's clock stands still. The node resumes with the rest of its lease,
// and gets no raft messages at first, so that only the responses to its requests can tell it.
func revokeWithNodeFrozen(u upgrade) {
	called, frozen := u.nodes[0], u.nodes[2]
	u.enableWithLeader(called)
	for _, action := range []func(*guestCall){
		(*guestCall).write, (*guestCall).writeAcrossShards, (*guestCall).revokeLease,
		(*guestCall).read, (*guestCall).watch,
	} {
		g := u.addGuest(called)
		u.requireCall(g.call(frozen, (*guestCall).write))
		watch := g.call(frozen, (*guestCall).watch)
		u.awaitPolicyAnswer(frozen)
		u.Sleep(10 * time.Millisecond)
		resumes := u.loop.Now() + 5*time.Second
		u.isolate(frozen)
		frozen.env.Freeze(resumes)
		u.revokeGuest(called, g)
		u.Until("the oracle has answered", func() bool { return g.lastVisible != 0 })
		u.Fill(shard.UserSpan())
		u.Sleep(resumes - u.loop.Now())

		u.net.Heal()
		u.net.deaf = frozen
		u.Require(hasValidCopy(frozen), "the node has not resumed with a lease")
		call := g.call(frozen, action)
		u.Until("the calls end", func() bool { return call.ended && watch.ended })
		u.Require(errors.Is(call.err, errGuestRevoked), "the call of a deleted user returns %v", call.err)
		u.net.deaf = nil
		u.leadWithAllValid(called)
	}
}

// revokeWithClockAhead lets a deletion return before any node was asked to refresh its copy, because the clock of the
// node that waits for them leaps. The user then writes at a shard's leader, whose replica of the meta shard lags.
func revokeWithClockAhead(u upgrade) {
	called, metaLeader, leader := u.nodes[0], u.nodes[1], u.nodes[2]
	u.enableWithLeader(metaLeader)
	for range 4 {
		u.leadWithAllValid(leader)
		u.leadOne(shard.MetaID, metaLeader)
		g := u.addGuest(called)
		u.requireCall(g.call(leader, (*guestCall).writeOnStream))
		u.awaitPolicyAnswer(leader)
		u.Sleep(10 * time.Millisecond)

		u.net.deaf = leader
		returned := false
		u.run.policy.revoke(called, g, func(error) { returned = true })
		u.Until("the node waits for the others", func() bool {
			return slices.ContainsFunc(u.loop.events, func(e *event) bool {
				return e.env == called.env && e.timer != nil && !e.timer.spent &&
					e.timer.due == called.env.Now()+3500*time.Millisecond
			})
		})
		u.isolate(called)
		called.env.Leap(4 * time.Second)
		u.Until("the deletion returns", func() bool { return returned })
		u.Require(g.revokedIn != 0 && hasValidCopy(leader), "the deletion has failed, or the leader has heard of it")
		u.net.deaf = nil
		call := g.call(leader, (*guestCall).writeOnStream)
		u.Until("the call ends", func() bool { return call.ended })
		u.net.Heal()
	}
}

// writeDuringChanges lets a user who loses nothing write while the policy changes without a pause. The leader is so
// slow that a change falls into each allocation, and that its copy is never current.
func writeDuringChanges(u upgrade) {
	leader, called, other := u.nodes[0], u.nodes[1], u.nodes[2]
	u.enableWithLeader(leader)
	g, changing := u.addGuest(leader), true
	var change func()
	change = func() {
		if changing {
			u.run.policy.change(called, auth.Root, grantRoot("ann"), func(error) {})
			called.env.after(20*time.Millisecond, "change the policy", change)
		}
	}
	change()
	before, slowQueues := u.checker.policy.record.Sequence, []string{"revisions", "policy"}
	for _, queue := range slowQueues {
		leader.env.slowBetween(queue, delayRange{50 * time.Millisecond, 60 * time.Millisecond})
	}
	// This write waits for the leader's copy. It goes first, because the slow queue falls further behind with each change.
	c := g.newCall(leader)
	c.writeOnStream()
	u.requireCall(c)
	for _, action := range []func(*guestCall){
		(*guestCall).write, (*guestCall).writeAcrossShards, (*guestCall).revokeLease,
	} {
		c := g.newCall(other)
		action(c)
		u.requireCall(c)
	}
	changing = false
	for _, queue := range slowQueues {
		leader.env.Slow(queue, 0)
	}
	u.Require(u.checker.policy.record.Sequence > before+10, "the policy has hardly changed")
}

// hearsFromItsStore restarts a node that has a change only in its replica of the meta shard, and then only in its copy.
func hearsFromItsStore(u upgrade) {
	called, n := u.nodes[0], u.nodes[2]
	u.enableWithLeader(called)
	for _, stalled := range []string{"policy", roundQueues[0]} {
		n.env.Slow(stalled, 1000*time.Hour)
		u.requireChange(called, grantRoot("ann"))
		u.isolate(n)
		n.Crash(false, 0)
		n.Start()
		u.Until("the node has started", n.Serving)
		heard, want := n.node.Policy().Heard().Sequence(), u.checker.policy.record.Sequence
		u.Require(heard == want, "after a stall of the queue %s the node has heard of record %d of %d", stalled, heard, want)
		u.net.Heal()
		u.leadWithAllValid(called)
	}
}

// recordFallsBehind lets a node remember writes of the record that a recovery has lost.
func recordFallsBehind(u upgrade) {
	const lost = 1000
	u.enableWithLeader(u.nodes[0])
	u.nodes[2].node.Policy().Heard().Raise(lost)
	u.Sleep(2 * time.Second)
	u.Require(u.whyPolicyLags() == "", "nodes wait for a record that is lost: %s", u.whyPolicyLags())
	u.requireQuickChange(u.nodes[0], revokeRoot("ann"))
	u.Require(u.checker.policy.record.Sequence > lost, "later changes would go unheard")
}

// revokedRootWrites lets a user call a node that has not heard of the user's revocation.
func revokedRootWrites(u upgrade) {
	called, unaware := u.nodes[0], u.nodes[2]
	u.enableWithLeader(u.nodes[1])
	u.awaitPolicyAnswer(unaware)
	u.Partition(called.Name, unaware.Name, time.Second)
	u.beginChange(called, auth.Root, revokeRoot("ann"))
	u.Until("the revocation is committed", func() bool { return !u.checker.policy.record.Policy.User("ann").HasRole(auth.Root) })
	err := u.beginChange(unaware, "ann", grantRoot("ann"))()
	u.Require(errors.Is(err, rpctypes.ErrGRPCPermissionDenied), "the change of a revoked root returns %v", err)
}

// changesShareACommit begins many changes at once at one node. Each has the outcome that it would have had alone.
func changesShareACommit(u upgrade) {
	called := u.nodes[0]
	u.enableWithLeader(called)
	tooLarge := func(next *auth.Policy) error {
		permission := auth.Permission{Access: auth.Read, Key: make([]byte, auth.RecordBytesMax)}
		return errors.Join(next.AddRole("large"), next.GrantPermission("large", permission))
	}
	type change struct {
		caller string
		edit   func(*auth.Policy) error
		want   error
	}
	commitsOf := func(changes ...change) uint64 {
		before := u.checker.policy.record.Sequence
		var outcomes []func() error
		for _, c := range changes {
			outcomes = append(outcomes, u.beginChange(called, c.caller, c.edit))
		}
		for i, outcome := range outcomes {
			err := outcome()
			u.Require(errors.Is(err, changes[i].want), "change %d returns %v, not %v", i, err, changes[i].want)
		}
		return u.checker.policy.record.Sequence - before
	}
	harmless := change{auth.Root, grantRoot("bob"), nil}
	commits := commitsOf(slices.Repeat([]change{harmless}, 20)...)
	u.Require(commits <= 2, "20 changes take %d commits", commits)
	commitsOf(harmless, change{auth.Root, revokeRoot("ann"), nil},
		change{"ann", grantRoot("ann"), rpctypes.ErrGRPCPermissionDenied},
		change{"bob", grantRoot("ann"), nil}, change{"ann", revokeRoot("bob"), nil}, harmless)
	commitsOf(harmless, harmless, change{auth.Root, tooLarge, auth.ErrTooLarge}, harmless)
	commits = commitsOf(harmless, change{auth.Root, disable, nil}, harmless)
	u.Require(commits == 3, "switching authentication off between two changes takes %d commits", commits)
}

func enableWithNodeDown(u upgrade) {
	called, silent := u.nodes[0], u.nodes[2]
	requireUnavailable := func(err error, outcome string) {
		u.Require(status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), outcome) &&
			strings.Contains(err.Error(), "node 3 (n3:7400) is unreachable; start each or remove it with `kiloraft node decommission`"), "the change returns %v", err)
	}
	u.leadWithAllValid(called)
	silent.Crash(false, 0)
	u.requireChange(called, grantRoot("ann"))
	requireUnavailable(u.beginChange(called, auth.Root, u.enable())(), "authentication stays off")
	silent.Start()
	u.leadWithAllValid(called)

	outcome := u.beginChange(called, auth.Root, u.enable())
	u.Until("authentication is on", func() bool { return u.checker.policy.record.Policy.Enabled })
	u.isolate(silent)
	requireUnavailable(outcome(), "the change is made")
	requireUnavailable(u.beginChange(u.nodes[1], auth.Root, u.enable())(), "the change is made")
	requireUnavailable(u.beginChange(called, auth.Root, revokeRoot("ann"))(), "the change is made")

	u.net.Heal()
	u.Until("the node has caught up by itself", func() bool { return u.whyPolicyLags() == "" })
	u.requireChange(called, u.enable())
	silent.Crash(false, 0)
	u.requireChange(called, u.enable()) // it is confirmed
}

func restartWithoutMeta(u upgrade) {
	n := u.nodes[2]
	u.leadWithAllValid(u.nodes[0])
	for _, edit := range []func(*auth.Policy) error{nil, u.enable(), disable} {
		if edit != nil {
			u.requireChange(u.nodes[0], edit)
		} else {
			u.Sleep(time.Second) // nobody has waited for the sync of the first copy
		}
		want := u.checker.policy.record.Policy
		for _, each := range u.nodes {
			each.Crash(false, 0)
		}
		n.Start()
		u.Until("the node has started", n.Serving)
		for range 2 {
			view, valid := n.node.Policy().View()
			u.Require(view.Policy().Revision == want.Revision && valid != want.Enabled,
				"authentication is on: %v; the node has revision %d of %d, valid: %v", want.Enabled, view.Policy().Revision, want.Revision, valid)
			u.Sleep(2 * time.Second)
		}
		u.nodes[0].Start()
		u.nodes[1].Start()
		u.leadWithAllValid(u.nodes[0])
	}
}

// joinDuringEnable has a node that was admitted before and registers afterwards, in its second incarnation, and one that registers
// while the members are asked.
func joinDuringEnable(u upgrade) {
	called, slow, fresh := u.nodes[0], u.nodes[3], u.nodes[4]
	slow.Crash(false, 0)
	fresh.Crash(false, 0)
	u.Until("all shards have three voters", func() bool {
		return len(u.shards()) > 0 && !slices.ContainsFunc(u.shards(), func(d shard.Descriptor) bool { return !hasEnoughVoters(&d) })
	})
	u.leadWithAllValid(called)
	slow.Start()
	u.Until("the node is admitted", slow.Serving)
	slow.Crash(true, 0)

	fresh.Start()
	u.Until("the node is admitted", fresh.Serving)
	u.Pause(fresh, u.loop.between(0, 20*time.Millisecond))
	u.requireChange(called, u.enable())
	slow.Start()
	u.Until("all nodes serve users", func() bool { return slow.Serving() && u.whyPolicyLags() == "" })
}

// recoverKeepsPolicy recovers the meta shard from a replica that lags behind a change which has returned. It does that on an image
// of the disk, because the checker allows no log to fork.
func recoverKeepsPolicy(u upgrade) {
	called, lagging := u.nodes[0], u.nodes[2]
	u.leadWithAllValid(called)
	lagging.env.Slow(roundQueues[0], 1000*time.Hour)
	u.requireChange(called, u.enable())
	want := u.checker.policy.record.Policy.Revision
	lagging.Crash(false, 0)
	own := lagging.disk.mem.CrashClone(vfs.CrashCloneCfg{})

	var before, after *catalog.PolicyRecord
	u.changeStore(lagging, func(e *storage.Engine) error {
		before = u.storedPolicy(e)
		plans, err := offline.PlanRecovery(e, u.loop.NewEnv("operator", exactClockRate), []shard.NodeID{u.nodes[0].ID, u.nodes[1].ID})
		err = errors.Join(err, offline.Recover(e, plans, func() {}))
		after = u.storedPolicy(e)
		return err
	})
	u.Require(!before.Policy.Enabled, "the replica does not lag")
	u.Require(after.Policy.Enabled && after.Policy.Revision > want, "the recovery has switched authentication off, or kept the revision")
	lagging.disk.replace(own)
}

// largestPolicy fills the record. Then a change sends two such values in one command.
func largestPolicy(u upgrade) {
	called := u.nodes[0]
	u.enableWithLeader(u.nodes[1])
	addHash := func(user string, bytes int) func(*auth.Policy) error {
		return func(next *auth.Policy) error { return next.AddUser(user, make([]byte, bytes), false) }
	}
	u.requireChange(called, addHash("large", auth.RecordBytesMax-200))
	u.requireChange(called, revokeRoot("ann"))
	err := u.beginChange(called, auth.Root, addHash("more", 200))()
	u.Require(errors.Is(err, auth.ErrTooLarge), "a change beyond the limit returns %v", err)
	u.restart(called, called.binary)
}

func (u upgrade) enable() func(*auth.Policy) error { return u.run.policy.enable() }

// leadWithAllValid pauses placement until the scenario ends. It returns when a node leads all shards and every node that is up has a valid copy.
func (u upgrade) leadWithAllValid(leader *Node) {
	u.Until("all nodes have valid copies", func() bool {
		return !slices.ContainsFunc(u.nodes, func(n *Node) bool { return n.Up() && (!n.Serving() || !hasValidCopy(n)) })
	})
	u.setPaused("true")
	u.leadAll(leader)
}

func (u upgrade) enableWithLeader(leader *Node) {
	u.leadWithAllValid(leader)
	u.requireQuickChange(leader, u.enable())
}

// leadOne returns when a node leads a shard.
func (u upgrade) leadOne(id shard.ID, n *Node) {
	for leader, _ := u.leaderOf(id); leader != n; leader, _ = u.leaderOf(id) {
		if target, here := u.replica(n, id); here && leader != nil {
			source, _ := u.replica(leader, id)
			source.Group().TransferLeader(target.Self(), func(error) {})
		}
		u.Sleep(100 * time.Millisecond)
	}
}

func (u upgrade) addGuest(n *Node) *guest {
	g := &guest{name: fmt.Sprint(guestPrefix, u.run.policy.changes)}
	u.requireChange(n, g.add)
	return g
}

func (u upgrade) revokeGuest(n *Node, g *guest) {
	u.run.policy.revoke(n, g, func(err error) {
		if err != nil {
			u.checker.Fail("the deletion of a user returns %v", err)
		}
	})
	u.Until("the deletion returns", func() bool { return g.revokedIn != 0 })
}

func (u upgrade) requireCall(c *guestCall) {
	u.Until("a user's call ends", func() bool { return c.ended })
	u.Require(c.err == nil, "the call of a user with all rights returns %v", c.err)
}

// beginChange returns a function that waits for the outcome.
func (u upgrade) beginChange(n *Node, caller string, edit func(*auth.Policy) error) (outcome func() error) {
	var err error
	returned := false
	u.run.policy.change(n, caller, edit, func(e error) { returned, err = true, e })
	return func() error {
		u.Until("the change returns", func() bool { return returned })
		return err
	}
}

func (u upgrade) requireChange(n *Node, edit func(*auth.Policy) error) {
	err := u.beginChange(n, auth.Root, edit)()
	u.Require(err == nil, "a change of the policy returns %v", err)
}

// requireQuickChange is requireChange for a cluster whose nodes all answer, so that no timer is waited for.
func (u upgrade) requireQuickChange(n *Node, edit func(*auth.Policy) error) {
	began := u.loop.Now()
	u.requireChange(n, edit)
	u.Require(u.loop.Now()-began < 300*time.Millisecond, "a change of the policy takes %v", u.loop.Now()-began)
}

// awaitPolicyAnswer returns when the answer to a node's periodic read waits in its queue. That step follows soon after the read's own.
func (u upgrade) awaitPolicyAnswer(n *Node) {
	u.Sleep(time.Second)
	queued := func() bool {
		return slices.ContainsFunc(u.loop.events, func(e *event) bool { return e.env == n.env && e.name == "policy" })
	}
	for {
		u.Until("a step waits", queued)
		u.Until("it has run", func() bool { return !queued() })
		ran := u.loop.Now()
		if u.Until("another step waits", queued); u.loop.Now()-ran < 100*time.Millisecond {
			return
		}
	}
}

func (u upgrade) isolate(n *Node) {
	for _, other := range u.nodes {
		if other != n {
			u.net.Block(n.Name, other.Name)
			u.net.Block(other.Name, n.Name)
		}
	}
}

// storedPolicy returns the record in a store's replica of the meta shard.
func (u upgrade) storedPolicy(e *storage.Engine) *catalog.PolicyRecord {
	v := e.NewView()
	value, _, _, err := v.Get(catalog.PolicyKey(), shard.MaxRevision)
	record, decodeErr := catalog.DecodePolicyRecord(slices.Clone(value))
	err = errors.Join(err, decodeErr, v.Close())
	u.Require(err == nil, "reading the policy: %v", err)
	return record
}
