package node

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/quarantine"
	"github.com/kiloraft/kiloraft/storage"
)

// alarmLifetime is how long another node's alarm lasts unless that repeats it.
const alarmLifetime = 3 * reportTimeout

// Arbiter settles the differences between replicas (package shard/quarantine). It needs neither placement nor the
// meta shard, which may be the damaged one. It sends nothing unless it has a dispute:
//
//	twice a second, and when a quarantine changes:
//		store the spans in quarantine
//		ask all nodes for their replicas of the disputed shards; the question opens the disputes there, too
//		for each dispute: judge this node's replica; as its leader, hand over or repeat the check
type Arbiter struct {
	self   shard.NodeID
	env    env.Env
	queue  env.Queue
	engine *storage.Engine
	log    *slog.Logger
	spans  *quarantine.Set
	store  *replica.Store
	// askOthers calls done with the reports of the other nodes that answer.
	askOthers func(q ReportQuery, done func([]*pb.NodeReportResponse))

	woken     atomic.Bool   // a step is queued
	undecided atomic.Uint64 // a shard whose replica here waits for a majority of digests; 0: none

	// Owned by the queue:
	stored  []byte    // the record of spans
	due     bool      // there is a reason for another round
	asking  bool      // a round is under way
	targets nodeRanks // by the last round

	mu       sync.Mutex
	disputes map[shard.ID]*dispute          // at most one for each replica here
	alarms   map[shard.NodeID]time.Duration // when each ends
}

// Arbiter returns what knows of replicas that differ.
func (n *Node) Arbiter() *Arbiter { return n.arbiter }

func readQuarantine(e *storage.Engine) (*quarantine.Set, error) {
	record, err := e.Quarantine()
	if err != nil {
		return nil, err
	}
	spans, err := quarantine.Decode(record)
	if err != nil {
		return nil, fmt.Errorf("the record of the spans in quarantine: %w", err)
	}
	return spans, nil
}

// newArbiter reads the spans in quarantine. The caller sets store and askOthers.
func newArbiter(cfg *Config, queue env.Queue) (*Arbiter, error) {
	spans, err := readQuarantine(cfg.Engine)
	if err != nil {
		return nil, err
	}
	record := spans.Encode()
	a := &Arbiter{self: cfg.Identity.Node, env: cfg.Env, queue: queue, engine: cfg.Engine, log: cfg.Logger, spans: spans,
		stored: record, due: record != nil, disputes: map[shard.ID]*dispute{}, alarms: map[shard.NodeID]time.Duration{}}
	spans.Observe(func(shard.Span) { a.wake() })
	return a, nil
}

// Alarms returns the nodes that have a replica in quarantine, in order.
func (a *Arbiter) Alarms() []shard.NodeID {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.DeleteFunc(sortedNodes(a.alarms), func(id shard.NodeID) bool { return a.alarms[id] <= a.env.Now() })
}

// Check returns an error while nobody knows whether a replica of this node is right. An outvoted one is no reason to
// avoid the node, which answers from other replicas.
func (a *Arbiter) Check() error {
	if id := a.undecided.Load(); id != 0 {
		return fmt.Errorf("alarm CORRUPT: the replicas of shard %d differ, and no majority agrees; see `kiloraft doctor`", id)
	}
	return nil
}

// levelOf returns the level of a replica of this node.
func (a *Arbiter) levelOf(r *replica.Replica) quarantine.Level {
	if a.spans.IsEmpty() {
		return quarantine.Trusted // each poll asks for every replica, and a copy of its state takes a lock
	}
	state, _ := r.State()
	return a.spans.Of(state.Descriptor.Span)
}

// memberLevel returns the last known level of any member of a shard that has a replica here.
func (a *Arbiter) memberLevel(id shard.ID, member shard.ReplicaID) quarantine.Level {
	a.mu.Lock()
	defer a.mu.Unlock()
	if d := a.disputes[id]; d != nil {
		return d.levels[member]
	}
	return quarantine.Trusted
}

// describe adds the levels to the report of a replica.
func (a *Arbiter) describe(info *pb.ReplicaInfo, r *replica.Replica) {
	info.Quarantine = uint32(a.levelOf(r))
	if info.Quarantine != 0 && a.engine.DiskStall() == 0 {
		state, _ := r.State()
		copies, _ := a.engine.SetAsideCopies()
		info.CannotSetAside = copies >= quarantine.CopiesMax && a.spans.NeedsCopy(state.Descriptor.Span)
	}
	for _, p := range info.Progress {
		p.Quarantine = uint32(a.memberLevel(shard.ID(info.Shard), shard.ReplicaID(p.Replica)))
	}
}

// hear takes what a node says of its own replicas.
func (a *Arbiter) hear(news *pb.Differences) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.alarms, shard.NodeID(news.Node))
	if news.Alarm {
		a.alarms[shard.NodeID(news.Node)] = a.env.Now() + alarmLifetime
	}
	for _, number := range news.Shards {
		id := shard.ID(number)
		if _, here := a.store.Replica(id); here && a.disputes[id] == nil {
			a.disputes[id] = &dispute{checkedAt: a.env.Now()}
			a.wake()
		}
	}
}

// open returns the disputes.
func (a *Arbiter) open() ([]shard.ID, map[shard.ID]*dispute) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Keys(a.disputes)), maps.Clone(a.disputes)
}

func (a *Arbiter) wake() {
	if a.woken.CompareAndSwap(false, true) {
		a.queue.Submit(func() {
			a.woken.Store(false)
			a.due = true
			a.tick()
		})
	}
}

// tick begins a round, if there is a reason.
func (a *Arbiter) tick() {
	if !a.due {
		return
	}
	a.save()
	news := a.ownDifferences()
	a.hear(news)
	ids, disputes := a.open()
	for _, id := range ids {
		if r, here := a.store.Replica(id); here {
			disputes[id].handOver(r, a.levelOf(r), a.targets) // a silent node may hold up the round
		}
	}
	if a.asking {
		return
	}
	a.asking, a.due = true, len(ids) > 0 // the last round only ends the alarm
	query := ReportQuery{Replicas: len(ids) > 0, Shards: ids, Differences: news}
	a.askOthers(query, func(reports []*pb.NodeReportResponse) {
		a.queue.Submit(func() {
			a.asking = false
			a.settleAll(ids, disputes, reports)
		})
	})
}

// save stores the spans if they have changed.
func (a *Arbiter) save() {
	record := a.spans.Encode()
	if bytes.Equal(record, a.stored) {
		return
	}
	b := a.engine.NewBatch()
	b.PutQuarantine(record)
	_ = a.engine.CommitSync(b, 0, func() {}) // a failure ends the process
	a.stored = record
}

// ownDifferences also names the disputes that have outlasted a round: the damaged member or a new leader may not know
// of them. If it named new ones too, two nodes would reopen each other's for ever.
func (a *Arbiter) ownDifferences() *pb.Differences {
	news := &pb.Differences{Node: uint64(a.self)}
	_, disputes := a.open()
	for _, r := range a.store.Replicas() {
		quarantined := a.levelOf(r) != quarantine.Trusted
		if d := disputes[r.Group().Shard()]; quarantined || (d != nil && d.levels != nil) {
			news.Shards = append(news.Shards, uint64(r.Group().Shard()))
		}
		news.Alarm = news.Alarm || quarantined
	}
	return news
}

// settleAll ends a round.
func (a *Arbiter) settleAll(ids []shard.ID, disputes map[shard.ID]*dispute, reports []*pb.NodeReportResponse) {
	a.targets = rankNodes(&pb.NodeReportResponse{}, reports)
	byShard := map[shard.ID]memberReports{}
	for _, id := range ids {
		byShard[id] = memberReports{}
	}
	for _, report := range reports {
		for _, info := range report.Replicas {
			if members := byShard[shard.ID(info.Shard)]; members != nil {
				members[shard.ReplicaID(info.Replica)] = info
			}
		}
	}
	var undecided shard.ID
	for _, id := range ids {
		r, here := a.store.Replica(id)
		over := !here || a.settle(disputes[id], r, byShard[id])
		if over {
			a.mu.Lock()
			delete(a.disputes, id)
			a.mu.Unlock()
		} else if a.levelOf(r).Undecided() {
			undecided = id
		}
	}
	a.undecided.Store(uint64(undecided))
}

// settle judges this node's replica, and reports whether the dispute is over.
func (a *Arbiter) settle(d *dispute, r *replica.Replica, members memberReports) (over bool) {
	state, _ := r.State()
	descriptor, level, check := &state.Descriptor, a.levelOf(r), r.LastCheck()
	own := &pb.ReplicaInfo{Quarantine: uint32(level), Check: describeCheck(&check, r.Differs())}
	members[r.Self()] = own
	if check.EpochVersion == descriptor.Epoch.Version && !descriptor.IsJoint() { // else other keys, or two majorities
		if verdict := members.judge(r.Self(), descriptor); verdict != level {
			a.log.Warn("compared the digests of a shard's replicas", "shard", uint64(descriptor.ID), "verdict", verdict)
			a.spans.Put(descriptor.Span, verdict)
			level, own.Quarantine = verdict, uint32(verdict)
		}
	}
	a.mu.Lock()
	d.levels = members.levels(descriptor, d.levels)
	a.mu.Unlock()
	if members.agree(check.Index, descriptor) && check.EpochVersion == descriptor.Epoch.Version {
		return true
	}
	leaving := d.handOver(r, level, a.targets)
	if isElected(r) && !leaving && !members.computing() && a.env.Now() >= d.checkedAt+recheckBackoff.Pause(d.checks) {
		d.checks, d.checkedAt = d.checks+1, a.env.Now()
		a.store.CheckConsistency(descriptor.ID, func(uint64, error) {}) // if it fails, the next one will do
	}
	return false
}
