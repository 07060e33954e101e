package kubernetes

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/bench"
)

const (
	// checksMax bounds the consistency checks in a report.
	checksMax = 1440
	// relistPause is how long a watch cache waits after its list has failed.
	relistPause = time.Second
)

// Pass is one apiserver's read of every object of every cached resource: a consistency check, or a restart.
type Pass struct {
	APIServer    int         `json:"apiserver"`     // from 1
	StartSeconds float64     `json:"start_seconds"` // since the warmup
	Seconds      float64     `json:"seconds"`       // of a restart, until its watches have caught up
	Objects      uint64      `json:"objects"`
	Bytes        uint64      `json:"bytes"` // of keys and values
	MBPerSec     float64     `json:"mb_per_sec"`
	StartedOver  uint64      `json:"started_over"` // lists of a restart that began again
	Outcome      PassOutcome `json:"outcome"`
}

// PassOutcome says how a Pass has ended.
type PassOutcome string

// The values of PassOutcome. PassCompacted and PassFailed also count in Report.Errors.
const (
	PassDone       PassOutcome = "done"
	PassUnfinished PassOutcome = "unfinished" // the load has ended first, or the apiserver has restarted
	PassCompacted  PassOutcome = "compacted"
	PassFailed     PassOutcome = "failed"
)

// passes has the passes of a step that have ended.
type passes struct {
	mu      sync.Mutex
	checks  []Pass
	restart *Pass
}

func (s *step) newPass(index int, began time.Duration, read *volume, outcome PassOutcome) Pass {
	seconds := max(s.now()-began, time.Microsecond).Seconds()
	return Pass{
		APIServer: index + 1, StartSeconds: (began - s.measureStart).Seconds(), Seconds: seconds, Outcome: outcome,
		Objects: read.objects.Load(), Bytes: read.bytes.Load(), MBPerSec: float64(read.bytes.Load()) / 1e6 / seconds,
	}
}

// makePasses makes the passes of the apiserver with an index until loading ends. The apiservers' checks are evenly
// spaced, and the first one begins with the measured time, so that a short run has one.
func (s *step) makePasses(ctx, loading context.Context, index int) {
	firstCheck := s.measureStart + s.CheckInterval*time.Duration(index)/time.Duration(s.APIServers)
	if index == s.APIServers-1 && s.RestartAfter > 0 && s.RestartAfter < s.Duration {
		running, stop := context.WithCancel(loading) // a timeout would become the deadline of the lists
		defer time.AfterFunc(s.measureStart+s.RestartAfter-s.now(), stop).Stop()
		s.checkPeriodically(running, index, firstCheck)
		if loading.Err() != nil {
			return
		}
		s.restart(ctx, loading, index)
		firstCheck = s.now() + s.CheckInterval
	}
	s.checkPeriodically(loading, index, firstCheck)
}

// checkPeriodically returns when ctx has ended.
func (s *step) checkPeriodically(ctx context.Context, index int, at time.Duration) {
	for s.CheckInterval > 0 && at < s.end && bench.Sleep(ctx, at-s.now()) && ctx.Err() == nil {
		began, read := s.now(), &volume{}
		outcome := s.checkConsistency(ctx, index, read)
		pass := s.newPass(index, began, read, outcome)
		s.passes.mu.Lock()
		if len(s.passes.checks) < checksMax {
			s.passes.checks = append(s.passes.checks, pass)
		}
		s.passes.mu.Unlock()
		at = max(at+s.CheckInterval, s.now())
	}
	<-ctx.Done()
}

// checkConsistency lists one cached resource after the other, at the revision that the watch of leases has reached.
func (s *step) checkConsistency(ctx context.Context, index int, read *volume) PassOutcome {
	watches := s.watchesOf[index]
	revision, release := s.hold(watches[leases].reached.Load())
	defer release()
	for _, w := range watches {
		if w.checker.resource == events { // kube-apiserver has no cache of them
			continue
		}
		_, err := s.listAll(ctx, w.apiserver, w.checker.collection, revision, read)
		switch {
		case err == nil: // on to the next resource
		case errors.Is(err, errCompacted), ctx.Err() != nil && revision < s.compacted.Load():
			s.failed("apiserver %d: revision %d was compacted before its consistency check ended", index+1, revision)
			return PassCompacted
		case ctx.Err() != nil:
			return PassUnfinished
		default:
			s.failed("apiserver %d: a consistency check: %v", index+1, err)
			return PassFailed
		}
	}
	return PassDone
}

// restart closes an apiserver's watches, lists all resources at once, and watches each from its list's revision. The
// apiserver's writes go on, as those of its clients would at other apiservers.
func (s *step) restart(ctx, loading context.Context, index int) {
	watches := s.watchesOf[index]
	for _, w := range watches {
		w.serving.Lock()
		w.close()
	}
	began, read, outcomes := s.now(), &volume{}, make([]PassOutcome, len(watches))
	var startedOver atomic.Uint64
	var starting sync.WaitGroup
	for i, w := range watches {
		starting.Go(func() {
			defer w.serving.Unlock()
			for outcomes[i] = s.listAndWatch(ctx, loading, w, read); outcomes[i] == PassCompacted; {
				startedOver.Add(1)
				bench.Sleep(loading, relistPause)
				outcomes[i] = s.listAndWatch(ctx, loading, w, read)
			}
		})
	}
	starting.Wait()
	pass := s.newPass(index, began, read, PassDone)
	for _, worse := range []PassOutcome{PassUnfinished, PassFailed} {
		if slices.Contains(outcomes, worse) {
			pass.Outcome = worse
		}
	}
	pass.StartedOver = startedOver.Load()
	s.passes.mu.Lock()
	defer s.passes.mu.Unlock()
	s.passes.restart = &pass
}

// listAndWatch lists the collection of a closed watch, opens the watch, and waits until it has caught up. The watch is
// open afterward, unless the outcome is PassCompacted.
func (s *step) listAndWatch(ctx, loading context.Context, w *watch, read *volume) PassOutcome {
	c := w.checker.collection
	_, release := s.hold(w.reached.Load())
	defer release()
	var revision int64
	var err error
	if c.resource == events {
		revision, err = w.revision(loading, c)
	} else {
		revision, err = s.listAll(loading, w.apiserver, c, 0, read)
	}
	if errors.Is(err, errCompacted) || (err == nil && revision < s.compacted.Load()) {
		return PassCompacted
	}
	if err != nil { // the watch goes on all the same, so that the rest of the run is checked
		revision, _ = w.revision(ctx, c) // after an error it goes on where it was closed
	}
	w.checker.skipTo(revision)
	w.publish()
	w.open(ctx)
	if err == nil {
		revision, err = w.revision(loading, c)
	}
	switch {
	case err == nil && w.drain(loading, revision):
		return PassDone
	case loading.Err() != nil:
		return PassUnfinished
	case err != nil:
		s.failed("%s: the list of a restart: %v", w.checker.name, err)
	}
	return PassFailed
}
