package replica

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/replica/internal/keycount"
	"github.com/kiloraft/kiloraft/storage"
)

// buildPriority orders the replicas whose indexes need a build.
type buildPriority int

const (
	notQueued buildPriority = iota
	forFollower
	forLeader
	forCount // a count has found the index incomplete; until it is complete
)

// buildPauseFactor is the pause after a build that no count has asked for, as a multiple of its duration.
const buildPauseFactor = 3

// buildWait is how a count's wait for a build has ended.
type buildWait byte

const (
	notWaited buildWait = iota
	waitedForBuild
	waitedTooLong // behind the builds of other replicas
)

// buildWaitMax bounds that wait. Then the count gets an empty page, and its client asks again. Otherwise the last of many shards on
// a slow disk would let the request time out, although the node makes progress.
const buildWaitMax = time.Second

type builderState int

const (
	builderIdle builderState = iota
	builderBusy
	builderPausing
	builderClosed
)

// countBuilder builds the indexes of a node's replicas, one bounded build at a time:
//
//	begin   on the group's turn: begins the build and opens a view, with no write between the two
//	walk    on the builder's queue: reads the keys
//	end     queues the counts that have waited, and the replica if it needs more
//
// A count that finds keys without a segment waits for a build instead of walking them. So any number of counts after a split cost one
// walk, on one CPU.
type countBuilder struct {
	store  *Store
	queue  env.Queue
	budget *keycount.Budget

	mu    sync.Mutex
	state builderState
	pause env.Timer // while pausing
	// queued has a queue for each priority. An entry counts only while its replica has that priority.
	queued [forCount + 1][]*Replica
	latest *Replica // that was dequeued; nil while the builder is idle
	view   view     // from begin to walk
}

func (b *countBuilder) init(s *Store) {
	b.store, b.queue, b.budget = s, s.cfg.Env.NewQueue("replica/key counts"), keycount.NewBudget(s.cfg.Counts.Bytes)
}

// close closes the view of a build whose step may never run.
func (b *countBuilder) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state = builderClosed
	if b.view != nil {
		_ = b.view.Close()
		b.view = nil
	}
}

// request queues a replica for a build in the background.
func (b *countBuilder) request(r *Replica) {
	priority := forFollower
	if r.leadership.Load().Leader == r.replicaID {
		priority = forLeader
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.enqueue(r, priority)
}

// await queues a count again after the next build of its replica.
func (b *countBuilder) await(rd *read) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := &rd.r.counts
	if len(c.waiting) == 0 {
		c.waitingSince = b.store.cfg.Env.Now()
	}
	c.waiting = append(c.waiting, rd)
	b.enqueue(rd.r, forCount)
}

func (b *countBuilder) enqueue(r *Replica, priority buildPriority) {
	if priority > r.counts.priority {
		r.counts.priority = priority
		b.queued[priority] = append(b.queued[priority], r)
	}
	// A pause that cannot be stopped has submitted the step.
	if b.state == builderIdle || b.state == builderPausing && priority == forCount && b.pause.Stop() {
		b.state = builderBusy
		b.queue.Submit(b.next)
	}
}

// takeOverdue appends the counts that have waited too long to reads.
func (b *countBuilder) takeOverdue(reads []*read) []*read {
	now := b.store.cfg.Env.Now()
	for _, r := range b.queued[forCount] {
		if now-r.counts.waitingSince >= buildWaitMax {
			reads = append(reads, r.counts.takeWaiting(waitedTooLong)...)
		}
	}
	return reads
}

// takeWaiting ends the wait of a replica's counts. The caller holds countBuilder.mu.
func (c *countState) takeWaiting(outcome buildWait) []*read {
	reads := c.waiting
	c.waiting = nil
	for _, rd := range reads {
		rd.buildWait = outcome
	}
	return reads
}

// dequeue returns the replica whose build is next, or nil.
func (b *countBuilder) dequeue() (*Replica, buildPriority) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state == builderClosed {
		return nil, notQueued
	}
	for priority := forCount; priority > notQueued; priority-- {
		for q := &b.queued[priority]; len(*q) > 0; {
			r := (*q)[0]
			(*q)[0], *q = nil, (*q)[1:]
			if r.counts.priority == priority {
				r.counts.priority, b.state, b.latest = notQueued, builderBusy, r
				return r, priority
			}
		}
	}
	b.state, b.latest = builderIdle, nil
	return nil, notQueued
}

// unfinished returns the replicas that are being built or wait for a build.
func (b *countBuilder) unfinished() (replicas []*Replica) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.latest != nil && b.latest.counts.priority == notQueued {
		replicas = append(replicas, b.latest)
	}
	for priority, queue := range b.queued {
		for _, r := range queue {
			if r.counts.priority == buildPriority(priority) {
				replicas = append(replicas, r)
			}
		}
	}
	return replicas
}

// next starts the next build, if there is one.
func (b *countBuilder) next() {
	r, priority := b.dequeue()
	if r == nil {
		return
	}
	job := &countBuild{builder: b, r: r, priority: priority}
	if job.index = r.counts.index.Load(); job.index == nil { // a snapshot is being installed, and the turn would wait for that
		job.end()
		return
	}
	r.group.RunOnTurn(job.begin, func(error) {
		job.index = nil
		job.end()
	})
}

// countBuild is one build. It belongs to the step that runs its current stage.
type countBuild struct {
	builder  *countBuilder
	r        *Replica
	priority buildPriority
	index    *keycount.Index
	build    *keycount.Build
	took     time.Duration
}

// begin runs on the group's turn.
func (j *countBuild) begin() {
	b := j.builder
	b.mu.Lock()
	var wanted []byte
	if waiting := j.r.counts.waiting; len(waiting) > 0 {
		wanted = waiting[0].command.Start
	}
	if b.state != builderClosed {
		j.build = j.index.BeginBuild(wanted, j.r.machine.State().GCThreshold)
	}
	if j.build != nil {
		b.view = b.store.openView()
	}
	b.mu.Unlock()
	if j.build == nil {
		j.end()
		return
	}
	b.queue.Submit(j.walk)
}

func (j *countBuild) walk() {
	b, s := j.builder, j.builder.store
	b.mu.Lock()
	v := b.view
	b.view = nil
	b.mu.Unlock()
	if v == nil { // the store is closed
		return
	}
	began, keys := s.cfg.Env.Now(), uint64(0)
	o := storage.KeyHistoryOptions{Span: j.build.Span, Floor: j.build.Floor, VisitsMax: s.cfg.Counts.buildVisitsMax()}
	resume, err := v.KeyHistories(o, func(h *storage.KeyHistory) {
		keys++
		j.build.Add(h)
	})
	if err = errors.Join(err, v.Close()); err != nil {
		s.cfg.Logger.Error("failed to index the keys of a shard", "shard", uint64(j.r.shardID), "error", err)
		j.index.AbandonBuild(j.build)
	} else {
		j.index.EndBuild(j.build, resume)
		j.r.saveCountIndex()
	}
	addTo(&s.stats.KeysIndexed, keys)
	j.took = s.cfg.Env.Now() - began
	j.end()
}

// end ends the build, whatever has become of it.
func (j *countBuild) end() {
	b, r := j.builder, j.r
	more := j.index != nil && j.index.NeedsBuild()
	b.mu.Lock()
	waiting := b.takeOverdue(r.counts.takeWaiting(waitedForBuild))
	if more {
		b.enqueue(r, j.priority)
	}
	// Only a complete index tells a size and a split key. With one build for each replica in turn, that of a shard with
	// many creates would never be complete. Counts that wait do take turns.
	if priority := r.counts.priority; more && priority != forCount && j.index.Incomplete() {
		others := slices.DeleteFunc(b.queued[priority], func(other *Replica) bool { return other == r })
		b.queued[priority] = slices.Insert(others, 0, r)
	}
	switch {
	case b.state == builderClosed:
	case len(b.queued[forCount]) > 0 || j.took == 0:
		b.queue.Submit(b.next)
	default:
		b.state, b.pause = builderPausing, b.store.cfg.Env.AfterFunc(buildPauseFactor*j.took, b.queue, b.next)
	}
	b.mu.Unlock()
	b.store.reads.addAll(waiting)
}
