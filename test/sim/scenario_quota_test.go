package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/access/quota"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// In these scenarios only the script writes, so it knows the keys of the prefix at every moment.
var quotaScenarios = addScripts(map[string]scripted{
	"QuotaAcrossSplit":     {script: quotaAcrossSplit, adjust: noLoad},
	"QuotaAcrossFailures":  {script: quotaAcrossFailures, adjust: noLoad},
	"QuotaBeforeFirstRead": {script: quotaBeforeFirstRead, adjust: noLoad},
	"QuotaReserve":         {script: quotaReserve, adjust: noLoad},
	"IdleQuota":            {script: idleQuota, adjust: noLoad},
})

func TestQuotaScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, quotaScenarios)
}

func noLoad(cfg *Config) { cfg.Workload.Concurrent, cfg.Workload.RawClientInterval = 0, 1000*time.Hour }

const (
	tenantPrefix = "t/"
	tenantQuota  = 20
	// tenantPause is the time between two puts of new keys.
	tenantPause = 50 * time.Millisecond
	// quotaDelayMax bounds the time from a write to its effect on the verdict.
	quotaDelayMax = 2 * time.Second
)

// tenant writes the keys 0 to keys-1 of a prefix with a quota.
type tenant struct {
	upgrade
	keys, values int
}

// newTenant sets the quota. The prefix gets no borders: it shares its first and last shard with other keys.
func newTenant(s *Script) *tenant {
	x := &tenant{upgrade: upgrade{s, s.run.cluster, &s.run.checker.versions}}
	x.setPaused("true")
	x.setQuota(tenantQuota)
	return x
}

func (x *tenant) setQuota(keys uint64) { x.setQuotas(keys, 0) }

func (x *tenant) setQuotas(keys, bytes uint64) {
	written := false
	x.nodes[0].node.Limits().Change(func(set *limits.Set) (*limits.Set, error) {
		return set.With(limits.Limit{Target: limits.Target{Prefix: tenantPrefix}, Keys: keys, Bytes: bytes})
	}, func(_ *catalog.LimitsRecord, err error) { written = err == nil })
	x.Until("the limit is written", func() bool { return written })
	x.Sleep(quotaDelayMax)
}

func tenantKey(i int) []byte { return shard.UserKey(fmt.Appendf(nil, "%s%03d", tenantPrefix, i)) }

func (x *tenant) do(c shard.Command) error { return x.doWithin(patientTimeout, c) }

func (x *tenant) doWithin(timeout time.Duration, c shard.Command) (err error) {
	ended := false
	x.run.workload.clients[0].core.Do(c, timeout, func(_ shard.Result, e error) { ended, err = true, e })
	x.Until("a "+c.Kind.Name()+" returns", func() bool { return ended })
	return err
}

func (x *tenant) value() []byte {
	x.values++
	return fmt.Append(nil, "tenant ", x.values)
}

// put reports whether a put was accepted, and not refused for the quota.
func (x *tenant) put(key []byte) bool {
	err := x.do(shard.Command{Kind: shard.KindPut, Key: key, Value: x.value()})
	x.Require(err == nil || errors.As(err, new(*shard.QuotaError)), "a put fails: %v", err)
	return err == nil
}

func (x *tenant) grow(keys int) {
	for ; x.keys < keys; x.keys++ {
		x.Require(x.put(tenantKey(x.keys)), "a prefix is full with %d of %d keys", x.keys, tenantQuota)
	}
}

// overwrite writes many times the quota, and adds no key. A full prefix takes updates too, so it asks the nodes.
func (x *tenant) overwrite() {
	for i := range int(quotaDelayMax / (tenantPause / 2)) {
		x.Require(x.put(tenantKey(i%x.keys)) && !x.isFull(), "a prefix is full with %d of %d keys", x.keys, tenantQuota)
		x.Sleep(tenantPause / 2)
	}
}

func (x *tenant) isFull() bool {
	isFull := func(g node.Gauge) bool { return g.Name == "quotas_full" && g.Value > 0 }
	return slices.ContainsFunc(x.nodes, func(n *Node) bool {
		return n.Serving() && slices.ContainsFunc(n.node.Gauges(), isFull)
	})
}

// fill adds keys until a put is refused.
func (x *tenant) fill() {
	x.grow(tenantQuota)
	for began := x.run.loop.now; x.put(tenantKey(x.keys)); x.keys++ {
		x.Require(x.run.loop.now-began < quotaDelayMax, "a prefix is not full with %d of %d keys", x.keys, tenantQuota)
		x.Sleep(tenantPause)
	}
	x.Sleep(tenantPause) // until all nodes know
}

// staysFull tries both ends of the prefix, from now on and for long enough to see a wrong verdict.
func (x *tenant) staysFull(after string) {
	for range 8 {
		x.Require(!x.put(append(tenantKey(0), 0)) && !x.put(tenantKey(999)), "a full prefix accepts a new key after %s", after)
		x.Require(x.put(tenantKey(0)), "a full prefix refuses an update after %s", after)
		x.Sleep(quotaDelayMax / 8)
	}
	x.Require(x.put(shard.UserKey([]byte("t"))) && x.put(shard.UserKey([]byte("t0"))), "the neighbours of a full prefix are refused after %s", after)
}

// shrink deletes keys until the prefix is one below its quota. Then it must be free soon.
func (x *tenant) shrink() {
	for ; x.keys >= tenantQuota; x.keys-- {
		err := x.do(shard.Command{Kind: shard.KindDelete, Key: tenantKey(x.keys - 1)})
		x.Require(err == nil, "a delete fails: %v", err)
	}
	x.Sleep(quotaDelayMax)
	x.overwrite()
}

func (x *tenant) moveLeader(id shard.ID) {
	x.awaitLeaders()
	target := x.otherNode(x.Leader(id))
	for x.Leader(id) != target {
		x.TransferLeader(id, target)
		x.Sleep(200 * time.Millisecond)
	}
}

// quotaAcrossSplit: splits, merges and overwrites neither fill a prefix nor free it.
func quotaAcrossSplit(s *Script) {
	x := newTenant(s)
	x.grow(tenantQuota - 1)
	x.overwrite()
	x.Split(tenantKey(10))
	x.moveLeader(x.descriptorOf(tenantKey(10)).ID)
	x.overwrite()
	x.Merge(tenantKey(10))
	x.overwrite()

	x.Split(tenantKey(15)) // neither shard reaches the quota alone
	x.fill()
	x.Split(tenantKey(5))
	x.staysFull("a split")
	across := shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindPut, Key: shard.UserKey([]byte("a")), Value: x.value()}, {Kind: shard.KindPut, Key: tenantKey(999), Value: x.value()}}}
	err := x.do(across)
	x.Require(errors.As(err, new(*shard.QuotaError)), "a transaction with a put to a full prefix gets %v", err)
	x.Merge(tenantKey(15))
	x.staysFull("a merge")
	x.shrink()
}

// quotaAcrossFailures: a prefix stays full when those who have counted it, or have found it full, are gone.
func quotaAcrossFailures(s *Script) {
	x := newTenant(s)
	x.Split(tenantKey(10))
	x.fill()
	x.moveLeader(x.descriptorOf(tenantKey(0)).ID)
	x.staysFull("a change of its leader")

	for _, n := range x.nodes {
		n.Crash(false, 0)
	}
	for _, n := range x.nodes {
		n.Start()
	}
	x.staysFull("a restart of all nodes")

	x.awaitLeaders()
	keeper := x.Leader(shard.MetaID)
	keeper.Crash(false, 0)
	x.staysFull("the loss of the meta shard's leader")
	x.shrink()
	x.fill()
	keeper.Start()
	x.Until("the node serves", keeper.Serving)
	x.moveLeader(x.descriptorOf(tenantKey(0)).ID)
	x.staysFull("the return of a node")

	x.setQuota(1000)
	x.overwrite()
}

// quotaBeforeFirstRead: a node that has restarted leads a full prefix, and has not read yet which ones are full.
func quotaBeforeFirstRead(s *Script) {
	x := newTenant(s)
	x.fill()
	late, id := x.nodes[0], x.descriptorOf(tenantKey(0)).ID
	for _, n := range x.nodes {
		n.Crash(false, 0)
	}
	late.Start() // alone it cannot read the record
	x.Until("the node has started", late.Serving)
	late.env.Slow("node", 1000*time.Hour)
	x.nodes[1].Start()
	x.nodes[2].Start()
	x.awaitLeaders()
	for x.Leader(id) != late {
		x.TransferLeader(id, late)
		x.Sleep(200 * time.Millisecond)
	}
	x.Require(x.put(shard.UserKey([]byte("t"))), "the neighbour of a full prefix is refused")
	err := x.doWithin(quotaDelayMax, shard.Command{Kind: shard.KindPut, Key: tenantKey(999), Value: x.value()})
	x.Require(strings.Contains(fmt.Sprint(err), shard.ErrBusy.Error()), "a put to a full prefix gets %v from a node that has just started", err)
	late.Crash(false, 0)
	late.Start()
	x.staysFull("the node's next start")
}

// quotaReserve: updates grow a full prefix up to the end of its reserve, and no failure gives it another one.
func quotaReserve(s *Script) {
	const reserve, step = 64 << 10, 1 << 10
	x := newTenant(s)
	x.grow(2)
	x.setQuotas(0, 1)
	update := func(size int) bool {
		value := fmt.Appendf(nil, "%-*s", size, x.value())
		err := x.do(shard.Command{Kind: shard.KindPut, Key: tenantKey(0), Value: value})
		x.Require(err == nil || errors.As(err, new(*shard.QuotaError)), "an update fails: %v", err)
		return err == nil
	}
	x.Require(!update(2*quota.GrowthMax), "a full prefix accepts a large update")
	size := 0
	for ; update(size + step); size += step {
		x.Require(size < reserve+step*int(quotaDelayMax/tenantPause), "a value has grown to %d bytes", size)
		x.Sleep(tenantPause)
	}
	x.Require(size >= reserve, "the reserve has ended after %d bytes", size)
	x.Split(tenantKey(1))
	x.awaitLeaders()
	x.Leader(shard.MetaID).Crash(false, 0)
	for range 8 {
		x.Require(update(size) && !update(size+1), "beyond the reserve a value must keep its size")
		x.Sleep(quotaDelayMax / 2)
	}
	x.Require(update(size/2), "a value cannot shrink")
	x.Sleep(quotaDelayMax)
	x.Require(update(size/2+step), "the room that an update has made is not used")
	for _, n := range x.nodes {
		if !n.Serving() {
			n.Start()
		}
	}
}

// idleQuota: without writes nothing is counted, no group wakes, and polls are rare. The next write is noticed all the same.
func idleQuota(s *Script) {
	x := newTenant(s)
	x.grow(tenantQuota - 1)
	x.digestsPaused = true
	x.Sleep(15 * time.Second)
	type work struct{ keysCounted, idleSince uint64 }
	done := func() (all [3]work) {
		for i, n := range x.nodes {
			all[i] = work{n.node.Store().Stats().QuotaKeys, n.node.Host().IdleSince()}
			x.Require(all[i].idleSince != 0, "node %d has a group that does not sleep", i)
		}
		return all
	}
	before, polls := done(), x.quotaPolls
	x.Sleep(time.Minute)
	x.Require(done() == before, "an idle cluster works: %v, then %v", before, done())
	x.Require(x.quotaPolls-polls <= 2*2, "an idle cluster sends %d polls for quotas in a minute", x.quotaPolls-polls)
	x.fill()
	x.digestsPaused = false
}
