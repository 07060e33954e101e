package replica

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/shard"
)

// slowRequests logs requests that take longer than a threshold, with the time that each stage took.
//
// A request notes when it enters a stage. Requests that enter one together share a reading of the
// clock, so most requests cost two readings and no allocation. The lines have no keys and no values.
type slowRequests struct {
	clock     func() time.Duration
	log       *slog.Logger
	threshold atomic.Int64 // a time.Duration; 0: nothing is logged

	mu      sync.Mutex
	second  time.Duration // in which lines were logged
	lines   int
	omitted uint64 // since the last line
}

// slowLinesMax bounds the lines per second. Under overload every request may be slow.
const slowLinesMax = 10

func (s *slowRequests) init(cfg *Config) {
	s.clock, s.log = env.Stopwatch(cfg.Env), cfg.Logger
}

// SetSlowRequests sets the time from which on a request is logged as slow; 0: none is.
func (s *Store) SetSlowRequests(threshold time.Duration) {
	s.slow.threshold.Store(int64(max(threshold, 0)))
}

// now returns the time for a stage. Backlogs need it even if nothing is logged.
func (s *slowRequests) now() time.Duration { return s.clock() }

// stage is a part of a request's life.
type stage struct {
	name  string
	began time.Duration // 0: the request did not come to this stage
}

// finished logs a request that was slow. The first stage is the one in which it arrived. It returns the time, or
// 0 if it has not read the clock.
func (s *slowRequests) finished(r *Replica, kind shard.Kind, err error, stages ...stage) time.Duration {
	threshold := time.Duration(s.threshold.Load())
	if threshold == 0 || stages[0].began == 0 {
		return 0
	}
	now := s.clock()
	if took := now - stages[0].began; took >= threshold {
		s.report(r, kind, err, now, took, stages)
	}
	return now
}

func (s *slowRequests) report(r *Replica, kind shard.Kind, err error, now, took time.Duration, stages []stage) {
	omitted, ok := s.allowLine(now)
	if !ok {
		return
	}
	// A request that had to wait, or to begin anew, came to some stages again.
	slices.SortStableFunc(stages, func(a, b stage) int { return cmp.Compare(a.began, b.began) })
	attributes := []slog.Attr{slog.Uint64("shard", uint64(r.shardID)), slog.String("kind", kindName(kind)), slog.Duration("took", took.Round(time.Microsecond))}
	for i, x := range stages {
		if x.began == 0 {
			continue
		}
		end := now
		if later := slices.IndexFunc(stages[i+1:], func(next stage) bool { return next.began != 0 }); later >= 0 {
			end = stages[i+1+later].began
		}
		attributes = append(attributes, slog.Duration(x.name, (end-x.began).Round(time.Microsecond)))
	}
	if err != nil {
		attributes = append(attributes, slog.String("error", errorText(r, err)))
	}
	if omitted > 0 {
		attributes = append(attributes, slog.Uint64("omitted", omitted))
	}
	s.log.LogAttrs(context.Background(), slog.LevelWarn, "slow request", attributes...)
}

// errorText returns the text of a request's error. A leader without a quorum knows no other leader to name.
func errorText(r *Replica, err error) string {
	if e, ok := errors.AsType[*shard.NotLeaderError](err); ok && e.Leader.Node == r.store.cfg.Node {
		return "this node was the leader, but could not confirm that with a quorum"
	}
	if e, ok := errors.AsType[*shard.InvalidError](err); ok {
		return "invalid " + e.Field // the reason may quote a key
	}
	return err.Error()
}

// allowLine reports whether a line may be logged now, and how many were omitted before it.
func (s *slowRequests) allowLine(now time.Duration) (omitted uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if second := now.Truncate(time.Second); second != s.second {
		s.second, s.lines = second, 0
	}
	if s.lines == slowLinesMax {
		s.omitted++
		return 0, false
	}
	s.lines++
	omitted, s.omitted = s.omitted, 0
	return omitted, true
}

// kindName names a request by what it is to an operator.
func kindName(k shard.Kind) string {
	switch k {
	case shard.KindWatch:
		return "close for watches"
	case shard.KindDecide:
		return "transaction" // a client's batch over several shards
	case shard.KindIncrement, shard.KindCompareAndPut, shard.KindGetChanged:
		return "internal" // for the system keyspace
	}
	return k.Name()
}
