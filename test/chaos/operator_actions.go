package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// operatorActions are what operators do to a running cluster, whatever else happens to it. An
// action may be refused. If it takes too long, the cluster completes it by itself.
var operatorActions = []fault{
	{kind: "transfer", durationMin: 0, durationMax: 200 * time.Millisecond, inject: transfer},
	{kind: "transfer", durationMin: 0, durationMax: 200 * time.Millisecond, inject: transfer},
	{kind: "split", durationMin: 0, durationMax: 200 * time.Millisecond, inject: splitShard},
	{kind: "split", durationMin: 0, durationMax: 200 * time.Millisecond, inject: splitShard},
	{kind: "move", durationMin: 0, durationMax: time.Second, inject: move},
	{kind: "add-remove", durationMin: 0, durationMax: time.Second, inject: addAndRemove},
	{kind: "drain", durationMin: time.Second, durationMax: 3 * time.Second, inject: drainAndUndo},
}

const operatorTimeout = 5 * time.Second

// clusterView is what an operator knows before an action.
type clusterView struct {
	shard   localcluster.Shard    // a random one
	members []localcluster.Member // in random order
}

// observe returns a random shard, and the members in random order. ok is false if the cluster
// does not answer.
func (nem *nemesis) observe(rnd *rand.Rand) (s clusterView, ok bool) {
	at, seed := rnd.Uint64(), rnd.Uint64()
	all, err := nem.shards(nem.ctx, operatorTimeout)
	if err != nil || len(all) == 0 {
		return s, false
	}
	s.shard = all[at%uint64(len(all))]
	members, err := nem.members(nem.ctx, operatorTimeout)
	for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(members)) {
		s.members = append(s.members, members[i])
	}
	return s, err == nil
}

// nodeWithout returns a live node without a replica of the shard, or 0. nodeWith returns one with
// a replica.
func (s *clusterView) nodeWithout() uint64 { return s.liveNode(false) }
func (s *clusterView) nodeWith() uint64    { return s.liveNode(true) }

func (s *clusterView) liveNode(has bool) uint64 {
	for _, m := range s.members {
		if m.Live && s.shard.HasReplicaOn(m.ID) == has {
			return m.ID
		}
	}
	return 0
}

// runCommand runs a command of an operator and describes its result.
func (nem *nemesis) runCommand(args ...string) string {
	result := ""
	if err := nem.runCLI(nem.ctx, operatorTimeout, nil, args...); err != nil {
		result = ": not done, or not yet"
	}
	return fmt.Sprint(args[1:]) + result
}

func transfer(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	s, ok := nem.observe(rnd)
	target := s.nodeWith()
	if !ok || target == 0 {
		return "", nil, errBusy
	}
	return nem.runCommand("shard", "transfer-leader", fmt.Sprint(s.shard.ID), "--to", fmt.Sprint(target)), nil, nil
}

func move(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	s, ok := nem.observe(rnd)
	source, target := s.nodeWith(), s.nodeWithout()
	if !ok || source == 0 || target == 0 {
		return "", nil, errBusy
	}
	return nem.runCommand("shard", "move", fmt.Sprint(s.shard.ID), "--from", fmt.Sprint(source), "--to", fmt.Sprint(target)), nil, nil
}

// shardsMax is the highest number of shards in a run, besides the busy ones.
const shardsMax = 4*keyRanges + bankShards

// splitShard splits shards at one to three random keys near those in use. So keys of one slot end
// up in different shards, while other shards move or elect leaders.
func splitShard(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	command := []string{"shard", "split"}
	for range 1 + rnd.IntN(3) {
		command = append(command, "--at", shard.FormatUserKey([]byte(randomSplitKey(rnd))))
	}
	all, err := nem.shards(nem.ctx, operatorTimeout)
	if err != nil || len(all) >= shardsMax+nem.busyShards {
		return "", nil, errBusy
	}
	return nem.runCommand(command...), nil, nil
}

// randomSplitKey returns the first key of a slot, a key within a slot, a key after all keys of a
// range, or an account.
func randomSplitKey(rnd *rand.Rand) string {
	keyRange, slot := rnd.IntN(keyRanges), rnd.IntN(slots)
	switch rnd.IntN(5) {
	case 4:
		return string(accountKey(rnd.IntN(accounts)))
	case 0:
		return rangePrefix(keyRange) + string([]byte{0xff, byte(rnd.IntN(256))})
	case 1:
		return registerKey(keyRange, slot, 0)
	}
	return registerKey(keyRange, slot, rnd.IntN(40))
}

func addAndRemove(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	s, ok := nem.observe(rnd)
	source, target := s.nodeWith(), s.nodeWithout()
	if !ok || source == 0 || target == 0 {
		return "", nil, errBusy
	}
	return nem.runCommand("shard", "add-replica", fmt.Sprint(s.shard.ID), "--to", fmt.Sprint(target)), func() error {
		nem.runCommand("shard", "remove-replica", fmt.Sprint(s.shard.ID), "--from", fmt.Sprint(source))
		return nil
	}, nil
}

func drainAndUndo(nem *nemesis, rnd *rand.Rand) (string, func() error, error) {
	s, ok := nem.observe(rnd)
	if !ok || len(s.members) == 0 || !s.members[0].Live {
		return "", nil, errBusy
	}
	id := fmt.Sprint(s.members[0].ID)
	return nem.runCommand("node", "drain", id), func() error {
		nem.runCommand("node", "drain", id, "--undo")
		return nil
	}, nil
}
