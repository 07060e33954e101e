package localvalues

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Progress says whether a replica has some events.
type Progress byte

const (
	Unusable Progress = iota // it is missing, serves no reads, or gets no entries
	Behind                   // it has not applied them yet
	Reached
)

// Replicas are the replicas of a node. The methods are safe for concurrent use, and do not block.
type Replicas interface {
	// KeepsUp reports whether the node has a usable follower of a shard that is not known to lag.
	KeepsUp(id shard.ID) bool
	// Await asks a replica to apply its log up to a position, which covers events up to a revision. If the result is
	// Behind, Filler.Applied is called when the replica has next applied anything.
	Await(p Position, revision shard.Revision) Progress
}

// Config configures a node's Filler.
type Config struct {
	Env      env.Env
	Engine   *storage.Engine
	Replicas Replicas
	DiskPool env.Queue // its steps may read the disk
	Logger   *slog.Logger
}

// Filler puts omitted values back into the responses of a node's watches. Its methods are safe for concurrent use, and
// do not block.
type Filler struct {
	cfg    Config
	now    func() time.Duration
	timers env.Queue // no step on it waits for the disk

	bytes, fallbacks atomic.Uint64
	suspendedUntil   atomic.Int64

	mu          sync.Mutex // is taken after a stream's lock
	waiting     []*stream  // for a replica to apply
	relapses    int        // suspensions that have followed each other closely
	slowSamples int        // of the disk, in a row
}

// suspension is how long a node does without its replicas. Relapses are forgotten after the longest time.
var suspension = retry.Backoff{Min: 5 * time.Second, Max: 5 * time.Minute}

const (
	// slowSyncMin is the least by which the node's syncs must exceed twice those of a quorum to count as slow.
	slowSyncMin = 10 * time.Millisecond
	// slowSamplesMin keeps a single slow sync from moving all watches.
	slowSamplesMin = 2
)

var errSlowDisk = errors.New("this node's disk is slower than the others")

// New returns an active Filler. It need not be closed.
func New(cfg Config) *Filler {
	return &Filler{cfg: cfg, now: env.Stopwatch(cfg.Env), timers: cfg.Env.NewQueue("local values")}
}

// Stats are the figures of a Filler, for metrics.
type Stats struct {
	Bytes     uint64 // of the values that it has read
	Fallbacks uint64 // responses that it has replaced with an error
	Suspended bool
}

// Stats returns the current figures.
func (f *Filler) Stats() Stats { return Stats{f.bytes.Load(), f.fallbacks.Load(), f.isSuspended()} }

// Supplies reports whether a subscription should ask the leader of a shard to omit values.
func (f *Filler) Supplies(id shard.ID) bool {
	return !f.isSuspended() && f.cfg.Replicas.KeepsUp(id)
}

// NoteSyncs takes the recent time of a sync on this node, and on the disks that a commit waits for. A leader limits the
// entries that a follower has not synced, so under load the node's watches would wait for its disk.
func (f *Filler) NoteSyncs(own, quorum time.Duration) {
	f.mu.Lock()
	if own > 2*quorum+slowSyncMin {
		f.slowSamples++
	} else {
		f.slowSamples = 0
	}
	slow := f.slowSamples >= slowSamplesMin
	f.mu.Unlock()
	if slow {
		f.suspend(errSlowDisk)
	}
}

// Applied lets the streams that wait for a replica look again.
func (f *Filler) Applied() {
	f.mu.Lock()
	waiting := f.waiting
	f.waiting = nil
	for _, s := range waiting {
		s.listed = false
	}
	f.mu.Unlock()
	for _, s := range waiting {
		s.advanceLater()
	}
}

// list makes the next call of Applied advance a stream.
func (f *Filler) list(s *stream) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !s.listed {
		s.listed, f.waiting = true, append(f.waiting, s)
	}
}

func (f *Filler) isSuspended() bool { return f.now() < time.Duration(f.suspendedUntil.Load()) }

// suspend begins a suspension. If one is in force, it lasts for at least the shortest time from now on.
func (f *Filler) suspend(cause error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, until := f.now(), time.Duration(f.suspendedUntil.Load())
	if now < until {
		f.suspendedUntil.Store(int64(max(until, now+suspension.Min)))
		return
	}
	if now > until+suspension.Max {
		f.relapses = 0
	}
	pause := suspension.Pause(f.relapses)
	f.relapses++
	f.suspendedUntil.Store(int64(now + pause))
	if f.bytes.Load()+f.fallbacks.Load() > 0 || cause != errSlowDisk { // most nodes have no watches
		f.cfg.Logger.Info("watches get their values from the leaders for a while", "cause", cause, "duration", pause)
	}
}
