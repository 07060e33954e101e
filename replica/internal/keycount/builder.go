package keycount

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/shard"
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

// Waiter is a count that waits for a build. The builder calls its methods under its lock.
type Waiter interface {
	// FirstKey returns the key at which the count begins. The build begins there, too.
	FirstKey() []byte
	// EndWait is called before the count is resumed.
	EndWait(Wait)
}

// Wait is how a count's wait for a build has ended.
type Wait byte

// The values of Wait.
const (
	NotWaited Wait = iota
	WaitedForBuild
	WaitedTooLong // behind the builds of other replicas
)

// WaitMax bounds that wait. Then the count gets an empty page, and its client asks again. Otherwise the last of many
// shards on a slow disk would let the request time out, although the node makes progress.
const WaitMax = time.Second

type builderState int

const (
	builderIdle builderState = iota
	builderBusy
	builderPausing
	builderClosed
)

// View is a consistent view of the engine; *storage.View is one.
type View interface {
	KeyHistories(o storage.KeyHistoryOptions, each func(*storage.KeyHistory)) (resume []byte, err error)
	Close() error
}

// BuilderConfig configures a [Builder]. All fields are required.
type BuilderConfig struct {
	Indexes  *Config // with its defaults set
	Env      env.Env
	Queue    env.Queue // runs one step at a time, which may read the disk
	Engine   *storage.Engine
	OpenView func() View
	Logger   *slog.Logger
	// Resume serves counts again that have waited. It is called after each build, and must not block.
	Resume func([]Waiter)
}

// Builder builds the indexes of a node's replicas, one bounded build at a time:
//
//	begin   on the group's turn: begins the build and opens a view, with no write between the two
//	walk    on the builder's queue: reads the keys
//	end     queues the counts that have waited, and the replica if it needs more
//
// A count that finds keys without a segment waits for a build instead of walking them. For example, if 50 counts reach
// the child of a split at once, they cost one walk on one CPU, and not 50.
//
// Its methods are safe for concurrent use. Lock order: Builder.mu before that of an Index.
type Builder struct {
	cfg         BuilderConfig
	budget      *Budget
	keysIndexed atomic.Uint64

	mu    sync.Mutex
	state builderState
	pause env.Timer // while pausing
	// queued has a queue for each priority. An entry counts only while its replica has that priority.
	queued [forCount + 1][]*Replica
	latest *Replica // that was dequeued; nil while the builder is idle
	view   View     // from begin to walk
}

// NewBuilder returns the builder of a node. The caller closes it.
func NewBuilder(cfg BuilderConfig) *Builder {
	require.Fields(cfg)
	return &Builder{cfg: cfg, budget: NewBudget(cfg.Indexes.Bytes)}
}

// Budget returns the memory budget that the node's indexes share.
func (b *Builder) Budget() *Budget { return b.budget }

// KeysIndexed returns the number of keys that builds have read since the start.
func (b *Builder) KeysIndexed() uint64 { return b.keysIndexed.Load() }

func (b *Builder) newIndex(span shard.Span) *Index {
	return New(span, b.cfg.Indexes.SegmentKeys, b.budget)
}

// Close closes the view of a build whose step may never run.
func (b *Builder) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state = builderClosed
	if b.view != nil {
		_ = b.view.Close()
		b.view = nil
	}
}

// request queues a replica for a build in the background.
func (b *Builder) request(r *Replica) {
	priority := forFollower
	if r.source.IsLeader() {
		priority = forLeader
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.enqueue(r, priority)
}

// Await lets a count wait for the replica's next build. Then BuilderConfig.Resume gets it.
func (r *Replica) Await(w Waiter) {
	b := r.builder
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(r.waiting) == 0 {
		r.waitingSince = b.cfg.Env.Now()
	}
	r.waiting = append(r.waiting, w)
	b.enqueue(r, forCount)
}

func (b *Builder) enqueue(r *Replica, priority buildPriority) {
	if priority > r.priority {
		r.priority = priority
		b.queued[priority] = append(b.queued[priority], r)
	}
	// A pause that cannot be stopped has submitted the step.
	if b.state == builderIdle || b.state == builderPausing && priority == forCount && b.pause.Stop() {
		b.state = builderBusy
		b.cfg.Queue.Submit(b.next)
	}
}

// takeOverdue appends the counts that have waited too long to counts.
func (b *Builder) takeOverdue(counts []Waiter) []Waiter {
	now := b.cfg.Env.Now()
	for _, r := range b.queued[forCount] {
		if now-r.waitingSince >= WaitMax {
			counts = append(counts, r.takeWaiting(WaitedTooLong)...)
		}
	}
	return counts
}

// takeWaiting ends the wait of a replica's counts. The caller holds Builder.mu.
func (r *Replica) takeWaiting(outcome Wait) []Waiter {
	counts := r.waiting
	r.waiting = nil
	for _, w := range counts {
		w.EndWait(outcome)
	}
	return counts
}

// dequeue returns the replica whose build is next, or nil.
func (b *Builder) dequeue() (*Replica, buildPriority) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.state == builderClosed {
		return nil, notQueued
	}
	for priority := forCount; priority > notQueued; priority-- {
		for q := &b.queued[priority]; len(*q) > 0; {
			r := (*q)[0]
			(*q)[0], *q = nil, (*q)[1:]
			if r.priority == priority {
				r.priority, b.state, b.latest = notQueued, builderBusy, r
				return r, priority
			}
		}
	}
	b.state, b.latest = builderIdle, nil
	return nil, notQueued
}

// UnindexedKeys returns about how many keys the replicas have whose counts would wait for a build, as after a snapshot.
func (b *Builder) UnindexedKeys() (keys uint64) {
	for _, r := range b.unfinished() {
		if x := r.Index(); x != nil && x.Incomplete() {
			keys += r.source.KeysMax()
		}
	}
	return keys
}

// unfinished returns the replicas that are being built or wait for a build.
func (b *Builder) unfinished() (replicas []*Replica) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.latest != nil && b.latest.priority == notQueued {
		replicas = append(replicas, b.latest)
	}
	for priority, queue := range b.queued {
		for _, r := range queue {
			if r.priority == buildPriority(priority) {
				replicas = append(replicas, r)
			}
		}
	}
	return replicas
}

// next starts the next build, if there is one.
func (b *Builder) next() {
	r, priority := b.dequeue()
	if r == nil {
		return
	}
	job := &buildJob{builder: b, r: r, priority: priority}
	if job.index = r.Index(); job.index == nil { // a snapshot is being installed, and the turn would wait for that
		job.end()
		return
	}
	r.source.RunOnTurn(job.begin, func(error) {
		job.index = nil
		job.end()
	})
}

// buildJob is one build. It belongs to the step that runs its current stage.
type buildJob struct {
	builder  *Builder
	r        *Replica
	priority buildPriority
	index    *Index
	build    *Build
	took     time.Duration
}

// begin runs on the group's turn.
func (j *buildJob) begin() {
	b := j.builder
	b.mu.Lock()
	var wanted []byte
	if waiting := j.r.waiting; len(waiting) > 0 {
		wanted = waiting[0].FirstKey()
	}
	if b.state != builderClosed {
		j.build = j.index.BeginBuild(wanted, j.r.source.GCThreshold())
	}
	if j.build != nil {
		b.view = b.cfg.OpenView()
	}
	b.mu.Unlock()
	if j.build == nil {
		j.end()
		return
	}
	b.cfg.Queue.Submit(j.walk)
}

func (j *buildJob) walk() {
	b := j.builder
	b.mu.Lock()
	v := b.view
	b.view = nil
	b.mu.Unlock()
	if v == nil { // the builder is closed
		return
	}
	began, keys := b.cfg.Env.Now(), uint64(0)
	o := storage.KeyHistoryOptions{Span: j.build.Span, Floor: j.build.Floor, VisitsMax: b.cfg.Indexes.buildVisitsMax()}
	resume, err := v.KeyHistories(o, func(h *storage.KeyHistory) {
		keys++
		j.build.Add(h)
	})
	if err = errors.Join(err, v.Close()); err != nil {
		b.cfg.Logger.Error("failed to index the keys of a shard", "shard", uint64(j.r.shardID), "error", err)
		j.index.AbandonBuild(j.build)
	} else {
		j.index.EndBuild(j.build, resume)
		j.r.save()
	}
	b.keysIndexed.Add(keys)
	j.took = b.cfg.Env.Now() - began
	j.end()
}

// end ends the build, whatever has become of it.
func (j *buildJob) end() {
	b, r := j.builder, j.r
	more := j.index != nil && j.index.NeedsBuild()
	b.mu.Lock()
	waiting := b.takeOverdue(r.takeWaiting(WaitedForBuild))
	if more {
		b.enqueue(r, j.priority)
	}
	// Only a complete index tells a size and a split key. With one build for each replica in turn, that of a shard with
	// many creates would never be complete. Counts that wait do take turns.
	if priority := r.priority; more && priority != forCount && j.index.Incomplete() {
		others := slices.DeleteFunc(b.queued[priority], func(other *Replica) bool { return other == r })
		b.queued[priority] = slices.Insert(others, 0, r)
	}
	switch {
	case b.state == builderClosed:
	case len(b.queued[forCount]) > 0 || j.took == 0:
		b.cfg.Queue.Submit(b.next)
	default:
		b.state, b.pause = builderPausing, b.cfg.Env.AfterFunc(buildPauseFactor*j.took, b.cfg.Queue, b.next)
	}
	b.mu.Unlock()
	b.cfg.Resume(waiting)
}
