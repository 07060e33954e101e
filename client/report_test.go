package client_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// reports records what Options.OnCall gets.
type reports struct {
	mu       sync.Mutex
	calls    []client.CallInfo
	contexts []context.Context
}

func (r *reports) onCall(ctx context.Context, call client.CallInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls, r.contexts = append(r.calls, call), append(r.contexts, ctx)
}

// take returns and forgets what was reported.
func (r *reports) take() (calls []client.CallInfo, contexts []context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	calls, contexts, r.calls, r.contexts = r.calls, r.contexts, nil, nil
	return calls, contexts
}

// expectOneReport makes a call, and checks that it alone is reported, with its context, time and error.
func (r *reports) expectOneReport(t *testing.T, name string, s *subject,
	call func(context.Context, *subject) error) client.CallInfo {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r.take()
	began := time.Now()
	err := call(ctx, s)
	ended := time.Now()
	calls, contexts := r.take()
	if len(calls) != 1 {
		t.Errorf("%s is reported as %+v", name, calls)
		return client.CallInfo{}
	}
	c := calls[0]
	if c.Name != methodOf(name) || contexts[0] != ctx || (c.Err == nil) != (err == nil) || c.Attempts < 1 ||
		c.Start.Before(began) || c.Start.Add(c.Duration).After(ended) {
		t.Errorf("%s returns %v, and is reported as %+v", name, err, c)
	}
	return c
}

func TestEveryCallIsReportedOnce(t *testing.T) {
	address, stop := startNode()
	defer stop()
	var r reports
	o := client.Options{Endpoints: []string{address}, Logger: quiet(), OnCall: r.onCall}
	root := must(client.Open(t.Context(), o))
	defer root.Close()
	for _, c := range everyCall {
		s := newSubject(t.Context(), root.WithPrefix([]byte(c.name+"/")))
		s.Client = s.session.Client() // it has the hook too
		if call := r.expectOneReport(t, c.name, s, c.call); call.Err != nil {
			t.Errorf("%s: %v", c.name, call.Err)
		}
		s.watcher.Close()
	}
}

func TestEveryFailureIsReportedOnce(t *testing.T) {
	for _, c := range everyCall {
		var r reports
		o := client.Options{Timeout: callTimeout, OnCall: r.onCall}
		withFaults(t, o, func(t *testing.T, f *faultyCluster, s *subject) {
			f.loseLeaders()
			call := r.expectOneReport(t, c.name, s, c.call)
			if !errors.Is(call.Err, context.DeadlineExceeded) || call.Duration < callTimeout {
				t.Errorf("%s is reported as %+v", c.name, call)
			}
		})
	}
}

func TestAttemptsAreThoseOfTheMostRepeatedRequest(t *testing.T) {
	var r reports
	withFaults(t, client.Options{OnCall: r.onCall}, func(t *testing.T, f *faultyCluster, s *subject) {
		kinds := map[string]shard.Kind{"Put": shard.KindPut, "Revision": shard.KindAllocate,
			"Put with a TTL": shard.KindGrant, "Session.Lock": shard.KindPut, "Lock.Unlock": shard.KindDelete}
		for _, c := range everyCall {
			kind, ok := kinds[c.name]
			if !ok {
				continue
			}
			var sent atomic.Int64
			f.refuse(func(cmd *shard.Command) error {
				if cmd.Kind == kind && sent.Add(1) <= 2 {
					return shard.ErrBusy
				}
				return nil
			})
			if call := r.expectOneReport(t, c.name, s, c.call); call.Attempts != 3 || call.Err != nil {
				t.Errorf("%s is reported as %+v", c.name, call)
			}
		}
	})
}

// Keep-alives, the watch and the delete of a lock's key, and requests for progress are no calls of the program.
func TestBackgroundWorkIsNotReported(t *testing.T) {
	var r reports
	withFaults(t, client.Options{OnCall: r.onCall}, func(t *testing.T, _ *faultyCluster, s *subject) {
		w := must(s.Watch(t.Context(), client.WatchOptions{From: s.revision + 1, ProgressInterval: time.Minute}))
		r.take()
		time.AfterFunc(25*time.Minute, w.Close)
		for err := error(nil); err == nil; {
			_, err = w.Next()
		}
		check(s.session.Close(t.Context()))
		time.Sleep(time.Minute)
		if calls, _ := r.take(); len(calls) != 1 {
			t.Errorf("reported: %+v", calls)
		}
	})
}

func TestAttemptsOfTransactAreItsConflicts(t *testing.T) {
	var r reports
	withFaults(t, client.Options{OnCall: r.onCall}, func(t *testing.T, _ *faultyCluster, s *subject) {
		must(s.Transact(t.Context(), func(tx *client.Tx) error {
			must(tx.Get(keyK))
			if tx.Attempt() < 3 {
				must(s.Put(t.Context(), keyK, nil))
			}
			r.take()
			return tx.Put(keyK, nil)
		}))
		if calls, _ := r.take(); len(calls) != 1 || calls[0].Name != "Transact" || calls[0].Attempts != 3 {
			t.Errorf("reported %+v", calls)
		}
	})
}
