package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var fullDiskScenarios = addScripts(map[string]scripted{
	"UpdatesOnFullDisks": {script: updatesOnFullDisks, adjust: noLoad},
	"OneFullDisk":        {script: oneFullDisk, adjust: noLoad},
	"ReturnToATightDisk": {script: returnToATightDisk, adjust: oneShard(nil)},
	"FullDiskIsReplaced": {script: fullDiskIsReplaced, adjust: func(cfg *Config) { noLoad(cfg); cfg.Nodes = 4 }},
})

func TestFullDiskScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, fullDiskScenarios)
}

// The free bytes of a disk at each level. Its reserve is 4 GiB.
const (
	roomyBytes     = 0
	reserveBytes   = 3 << 30
	exhaustedBytes = 1 << 30
)

// fillDisk is a lasting fault.
func fillDisk(_ *Script, v []*Node) { v[0].disk.full.Store(true) }

// diskUser has the key 0, and tries what full disks let it do.
type diskUser struct{ tenant }

func newDiskUser(s *Script) *diskUser {
	x := &diskUser{tenant{upgrade: upgrade{s, s.run.cluster, &s.run.checker.versions}}}
	s.untilRegistered()
	x.grow(1)
	return x
}

// setFree returns when all nodes have followed.
func (x *diskUser) setFree(bytes ...uint64) {
	for i, free := range bytes {
		x.nodes[i].disk.free.Store(free)
	}
	x.Sleep(8 * time.Second)
}

func (x *diskUser) takes(key []byte, size int) bool {
	err := x.do(shard.Command{Kind: shard.KindPut, Key: key, Value: fmt.Appendf(nil, "%-*s", size, x.value())})
	x.Require(err == nil || errors.As(err, new(*shard.DiskFullError)), "a put fails: %v", err)
	return err == nil
}

func (x *diskUser) expect(when string, newKeys, updates bool) {
	x.keys++
	x.Require(x.takes(tenantKey(x.keys), 0) == newKeys, "%s: new keys are taken: %v", when, !newKeys)
	x.Require(x.takes(tenantKey(0), 8<<10) == newKeys, "%s: large updates are taken: %v", when, !newKeys)
	x.Require(x.takes(tenantKey(0), 100) == updates, "%s: small updates are taken: %v", when, !updates)
	err := x.do(shard.Command{Kind: shard.KindDelete, Key: tenantKey(x.keys)})
	x.Require(err == nil, "%s: a delete fails: %v", when, err)
}

// lag returns the number of entries that a node lacks in the shard of the keys, apart from those on their way.
func (x *diskUser) lag(n *Node) uint64 {
	x.Sleep(500 * time.Millisecond)
	id := x.descriptorOf(tenantKey(0)).ID
	leader, _ := x.replica(x.Leader(id), id)
	follower, _ := x.replica(n, id)
	applied := leader.Group().Status().Applied
	x.Sleep(500 * time.Millisecond)
	return applied - min(follower.Group().Status().Last, applied)
}

// updatesOnFullDisks: where all disks are short of space, updates go on within the reserve, and no node is left behind.
func updatesOnFullDisks(s *Script) {
	x := newDiskUser(s)
	x.setFree(reserveBytes, reserveBytes, reserveBytes)
	x.expect("all disks are full", false, true)
	x.setFree(reserveBytes, exhaustedBytes, reserveBytes)
	x.expect("one is exhausted", false, false)
	x.Require(x.lag(x.nodes[1]) == 0, "an exhausted disk gets no deletes, though all are full")
	x.setFree(reserveBytes, reserveBytes, roomyBytes)
	x.expect("two are full", false, true)
	x.setFree(roomyBytes, roomyBytes, roomyBytes)
	x.expect("all have space", true, true)
}

// oneFullDisk: the others go on, and write nothing to it. They turn to it again when they need it.
func oneFullDisk(s *Script) {
	x := newDiskUser(s)
	full, other := x.nodes[0], x.nodes[1]
	x.setPaused("true")
	x.leadAll(full)
	x.setFree(reserveBytes)
	x.expect("one disk is full", true, true)
	x.Require(x.lag(full) >= 4, "a full disk gets entries")
	x.digestsPaused = true
	x.Until("all groups sleep", func() bool {
		return !slices.ContainsFunc(x.nodes, func(n *Node) bool { return n.node.Host().IdleSince() == 0 })
	})
	x.setFree(roomyBytes)
	x.Require(x.lag(full) == 0, "a node with space does not catch up")
	x.digestsPaused = false

	x.setFree(reserveBytes)
	x.expect("it is full again", true, true)
	other.Crash(false, 0)
	x.Sleep(outageMax)
	x.expect("another node is down", false, true)
	other.Start()
	x.Sleep(outageMax)
	x.expect("that node is back", true, true)
	x.setFree(roomyBytes)
}

// fullDiskIsReplaced: shards do not stay short of a replica where another node has room for it.
func fullDiskIsReplaced(s *Script) {
	x := newDiskUser(s)
	full := x.Leader(x.descriptorOf(tenantKey(0)).ID)
	x.setSetting(catalog.PlacementDeadAfter, "5s")
	full.disk.free.Store(exhaustedBytes)
	x.Until("the node has no replicas", func() bool { return len(full.node.Store().Replicas()) == 0 })
	x.expect("the replicas have moved", true, true)
	full.disk.free.Store(roomyBytes)
}

// returnToATightDisk: a shard of mostly old versions, far below split.size, does not fit on the disk of a node that
// returns. No snapshot is sent until it is split, and the parts are not merged again.
func returnToATightDisk(s *Script) {
	const keys, versions, valueBytes = 16, 5, 128 << 10
	x := newDiskUser(s)
	tight := x.nodes[2]
	x.setPaused("true")
	x.setSetting(catalog.MergeAfter, "1s")
	x.setSetting(catalog.KVRetention, "1h")
	x.leadAll(x.nodes[0])
	tight.disk.size.Store(32 << 20)
	tight.disk.free.Store(9 << 20)
	x.Sleep(2 * time.Second)
	tight.Crash(false, 0)
	random := rand.NewChaCha8([32]byte{})
	for i := range keys * versions {
		value := make([]byte, valueBytes)
		_, _ = random.Read(value)
		err := x.do(shard.Command{Kind: shard.KindPut, Key: tenantKey(1 + i%keys), Value: value})
		x.Require(err == nil, "a put fails: %v", err)
	}
	x.Sleep(3 * time.Second)
	tight.Start()
	x.Sleep(5 * time.Second)
	x.Require(x.lag(tight) > 0, "a snapshot that does not fit was installed")
	x.setPaused("false")
	x.Sleep(15 * time.Second)
	shards := map[shard.ID]bool{}
	for i := range keys {
		id := x.descriptorOf(tenantKey(1 + i)).ID
		r, here := x.replica(tight, id)
		x.Require(here && r.Group().Status().Applied > 0, "the node lacks shard %d", id)
		shards[id] = true
	}
	x.Require(len(shards) >= 2 && len(shards) <= 4, "the keys have %d shards", len(shards))
	x.Require(x.lag(tight) == 0, "the node has not caught up")
}
