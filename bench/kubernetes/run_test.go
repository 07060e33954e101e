package kubernetes

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.uber.org/goleak"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testWrites is enough for each slot of testConfig to go through the life of a pod.
const testWrites = 150

// testConfig returns a small run that lasts until the store has executed some guarded writes, however slow the machine is.
func testConfig(t *testing.T, f *fakeStore, writes int) Config {
	address, _ := f.serve(t)
	c := DefaultConfig()
	c.Endpoints, c.Timeout = []string{address}, time.Minute
	c.Nodes, c.APIServers, c.PodBytes = 20, 2, 100
	c.QuietResources, c.RestartAfter = 2, 0
	c.Interval, c.Warmup, c.Duration, c.CompactInterval = 30*time.Millisecond, 0, time.Minute, 20*time.Millisecond
	stop, hook := make(chan struct{}), f.onGuarded
	closeStop := sync.OnceFunc(func() { close(stop) })
	f.mu.Lock()
	defer f.mu.Unlock()
	f.onGuarded = func(request *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error) {
		if writes--; writes <= 0 && (f.awaited == nil || f.awaited()) {
			closeStop()
		}
		if hook != nil {
			return hook(request, execute)
		}
		return execute(), nil
	}
	c.Stop = stop
	return c
}

func mustRun(t *testing.T, c Config) *Report {
	t.Helper()
	report, err := Run(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func mustPass(t *testing.T, c Config) *Report {
	t.Helper()
	report := mustRun(t, c)
	if err := report.Err(); err != nil {
		t.Fatalf("%v\n%s", err, report.Text())
	}
	return report
}

func isLease(key []byte) bool { return bytes.Contains(key, []byte("/leases/")) }

func TestLoadOfKubernetes(t *testing.T) {
	t.Parallel()
	f, bulkRequests := newFakeStore(), 0
	f.onRange = func(request *pb.RangeRequest, _ *pb.RangeResponse) {
		if string(request.Key) == DefaultConfig().Prefix && request.Limit == 0 {
			bulkRequests++
		}
	}
	f.awaited = func() bool { return bulkRequests > 2 && f.compacted > 0 }
	c := testConfig(t, f, testWrites)
	c.StalledAPIServers, c.CountsAtOnce, c.ListsAtOnce, c.PodsPerNode = 1, 1, 1, 26
	r := mustPass(t, c)
	if r.Ops < testWrites || r.Events != 2*r.Ops || r.Latency.P99 <= 0 || r.LeaseLatency.P99 <= 0 || r.WatchLag.P99 <= 0 {
		t.Errorf("writes and events:\n%s", r.Text())
	}
	if r.Lists == 0 || r.Counts == 0 || r.Pages == 0 || r.BulkReads == 0 || r.BulkRefused != 0 || r.Compactions == 0 || f.compacted == 0 {
		t.Errorf("reads and compactions:\n%s", r.Text())
	}
	if r.Objects < 540 || r.Objects > 544 {
		t.Errorf("%d objects", r.Objects)
	}
	for _, e := range f.history {
		if e.Type == mvccpb.Event_PUT && (e.Kv.Lease != 0) != bytes.Contains(e.Kv.Key, []byte("/events/")) || !bytes.HasPrefix(e.Kv.Key, []byte(c.Prefix)) {
			t.Fatalf("%q has the lease %d", e.Kv.Key, e.Kv.Lease)
		}
	}
	if keys := f.keys(); len(keys) > 0 || len(f.leases) == 0 || len(f.leases) > c.APIServers || f.leases[1] {
		t.Errorf("the keys %q and the leases %v remain", keys, f.leases)
	}
}

func TestCheckFindsEachFault(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	type events = []*mvccpb.Event
	type counts struct{ lost, repeated, reordered, wrong uint64 }
	isPodDelete := func(e *mvccpb.Event) bool { return e.Type == mvccpb.Event_DELETE }
	isLeaseUpdate := func(e *mvccpb.Event) bool { return isLease(e.Kv.Key) }
	for _, test := range []struct {
		name   string
		hits   func(*mvccpb.Event) bool
		change func(*mvccpb.Event) events
		want   counts
	}{
		{"an update is dropped", isLeaseUpdate, func(*mvccpb.Event) events { return nil }, counts{lost: 1}},
		{"a delete is dropped", isPodDelete, func(*mvccpb.Event) events { return nil }, counts{lost: 1}},
		{"an update is repeated", isLeaseUpdate, func(e *mvccpb.Event) events { return events{e, e} }, counts{repeated: 1}},
		{"a delete is repeated", isPodDelete, func(e *mvccpb.Event) events { return events{e, e} }, counts{repeated: 1}},
		{"prev_kv is the new value", isLeaseUpdate, func(e *mvccpb.Event) events { e.PrevKv.Value = e.Kv.Value; return events{e} }, counts{wrong: 1}},
		{"prev_kv has another revision", isPodDelete, func(e *mvccpb.Event) events { e.PrevKv.ModRevision--; return events{e} }, counts{wrong: 1}},
		{"prev_kv is missing", isLeaseUpdate, func(e *mvccpb.Event) events { e.PrevKv = nil; return events{e} }, counts{wrong: 1}},
		{"a value is damaged", isLeaseUpdate, func(e *mvccpb.Event) events { e.Kv.Value[100]++; return events{e} }, counts{wrong: 1, lost: 1}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			f, done := newFakeStore(), false
			f.onEvent = func(_ int, e *mvccpb.Event) (events, error) {
				if done || !test.hits(e) {
					return events{e}, nil
				}
				done = true
				return test.change(e), nil
			}
			c := testConfig(t, f, testWrites)
			c.Compaction = CompactNever
			r := mustRun(t, c)
			if got := (counts{r.LostEvents, r.RepeatedEvents, r.ReorderedEvents, r.WrongEvents}); got != test.want || r.Err() == nil {
				t.Errorf("%+v, want %+v\n%s", got, test.want, r.Text())
			}
		})
	}
}

func TestCheckFindsSwappedEvents(t *testing.T) {
	t.Parallel()
	f := newFakeStore()
	var held []*mvccpb.Event
	f.onEvent = func(_ int, e *mvccpb.Event) ([]*mvccpb.Event, error) {
		if !isLease(e.Kv.Key) || len(held) == 2 {
			return []*mvccpb.Event{e}, nil
		}
		if held = slices.Insert(held, 0, e); len(held) == 1 {
			return nil, nil
		}
		return held, nil
	}
	c := testConfig(t, f, testWrites)
	c.APIServers = 1
	if r := mustRun(t, c); r.ReorderedEvents != 1 || r.Violations() != 1 {
		t.Error(r.Text())
	}
}

// No later event shows that the last ones are missing.
func TestCheckFindsAWatchThatSendsOnlyProgress(t *testing.T) {
	t.Parallel()
	f, dropped, silent := newFakeStore(), uint64(0), 0
	f.onEvent = func(watch int, e *mvccpb.Event) ([]*mvccpb.Event, error) {
		if silent == 0 {
			silent = watch
		}
		if watch == silent {
			dropped++
			return nil, nil
		}
		return []*mvccpb.Event{e}, nil
	}
	c := testConfig(t, f, testWrites)
	c.Keep = true
	if r := mustRun(t, c); dropped == 0 || r.LostEvents != dropped || !strings.Contains(r.Err().Error(), "are missing") {
		t.Errorf("%d were dropped\n%s", dropped, r.Text())
	}
}

func TestCheckFindsWrongAnswers(t *testing.T) {
	t.Parallel()
	for want, breakStore := range map[string]func(*fakeStore){
		"the store has lost a write": func(f *fakeStore) {
			done := false
			f.onGuarded = func(request *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error) {
				if done || !isLease(request.Compare[0].Key) {
					return execute(), nil
				}
				done = true
				return &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: f.revision + 1}, Succeeded: true}, nil
			}
		},
		"the count of leases is 19": func(f *fakeStore) {
			f.onRange = func(request *pb.RangeRequest, answer *pb.RangeResponse) {
				if request.CountOnly && isLease(request.Key) && f.watches > 0 {
					answer.Count--
				}
			}
		},
		"page 1 of leases": func(f *fakeStore) {
			f.onRange = func(request *pb.RangeRequest, answer *pb.RangeResponse) {
				if request.Limit == pageKeys && isLease(request.Key) {
					answer.Kvs = answer.Kvs[1:]
				}
			}
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			f := newFakeStore()
			breakStore(f)
			c := testConfig(t, f, testWrites)
			c.Version = Version133 // it counts and pages the leases
			if r := mustRun(t, c); r.WrongAnswers == 0 || r.Err() == nil || !strings.Contains(r.Text(), want) {
				t.Error(r.Text())
			}
		})
	}
}

// Of every five attempts, one fails before its write and one after it. Streams break, and an endpoint goes away.
func TestFaultsAreSurvived(t *testing.T) {
	t.Parallel()
	f, attempts, events := newFakeStore(), 0, 0
	doomed, server := f.serve(t)
	var stopping sync.WaitGroup
	defer stopping.Wait()
	f.onGuarded = func(_ *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error) {
		if attempts++; attempts == testWrites {
			stopping.Go(server.Stop)
		}
		switch attempts % 5 {
		case 0:
			return nil, rpctypes.ErrGRPCRequestTooManyRequests
		case 2:
			execute()
			return nil, rpctypes.ErrGRPCTimeout
		}
		return execute(), nil
	}
	f.onEvent = func(_ int, e *mvccpb.Event) ([]*mvccpb.Event, error) {
		if events++; events%40 == 0 {
			return nil, rpctypes.ErrGRPCNoLeader
		}
		return []*mvccpb.Event{e}, nil
	}
	c := testConfig(t, f, 2*testWrites)
	c.Endpoints = append(c.Endpoints, doomed)
	if r := mustPass(t, c); r.Retries == 0 || r.WatchesResumed == 0 || r.Events != 2*r.Ops {
		t.Error(r.Text())
	}
}

// An error that is not worth a retry leaves a write undetermined until its slot's next one, or for good.
func TestUndeterminedWritesAreNoViolation(t *testing.T) {
	t.Parallel()
	f, attempts := newFakeStore(), 0
	f.onGuarded = func(_ *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error) {
		if attempts++; attempts%3 == 0 {
			if attempts%2 == 0 {
				execute()
			}
			return nil, rpctypes.ErrGRPCNoSpace
		}
		return execute(), nil
	}
	r := mustRun(t, testConfig(t, f, testWrites))
	if r.Errors < testWrites/3 || r.Violations() > 0 || !strings.Contains(r.Err().Error(), "a write: etcdserver: mvcc: database space exceeded") {
		t.Error(r.Text())
	}
}

// The store is held until many writes are due. They have waited for it, although they had not begun.
func TestLatencyCountsFromTheDueTime(t *testing.T) {
	t.Parallel()
	const stall = 300 * time.Millisecond
	f, stallOnce := newFakeStore(), sync.OnceFunc(func() { time.Sleep(stall) })
	f.onGuarded = func(_ *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error) {
		stallOnce()
		return execute(), nil
	}
	c := testConfig(t, f, 3*writersPerAPIServer)
	c.APIServers, c.Nodes, c.Interval = 1, 1000, 100*time.Millisecond
	if r := mustPass(t, c); r.Latency.P50 < float64(stall.Milliseconds()/2) {
		t.Error(r.Text())
	}
}

func TestListsFallBackIfWatchesAreSilent(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	f := newFakeStore()
	f.ignoresProgress = true
	f.onEvent = func(int, *mvccpb.Event) ([]*mvccpb.Event, error) { return nil, nil }
	c := testConfig(t, f, testWrites)
	c.APIServers = 1
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c.Progress = func(p Progress) {
		if p.Phase == Checking {
			cancel()
		}
	}
	r, err := Run(ctx, c)
	if err != nil || r.ListsFellBack == 0 || r.ListLatency.Max < 3000 {
		t.Errorf("%v\n%s", err, r.Text())
	}
}

func TestOtherKeysAreLeftAlone(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		key        string
		compaction Compaction
		compacts   bool
	}{{"/kiloraft-bench", CompactAuto, false}, {"/kiloraft-bench0", CompactAuto, false}, {"z", CompactAlways, true}} {
		f := newFakeStore()
		f.put(test.key)
		c := testConfig(t, f, testWrites/2)
		c.Compaction = test.compaction
		r := mustPass(t, c)
		if keys := f.keys(); !slices.Equal(keys, []string{test.key}) || (f.compacted > 0) != test.compacts || (r.CompactionsSkipped == 0) != test.compacts {
			t.Errorf("%+v: the keys are %q, compacted to %d\n%s", test, keys, f.compacted, r.Text())
		}
	}
}

func TestPrefixWithOtherKeysIsRefused(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		kept bool // by an earlier run
		key  string
	}{{false, "pods/default/web"}, {false, manifestKey}, {true, "secrets/a"}, {true, "a"}, {true, "leases"}} {
		f := newFakeStore()
		c := testConfig(t, f, 1)
		if c.Keep = test.kept; test.kept {
			mustPass(t, c)
		}
		f.put(c.Prefix + test.key)
		c.Keep = false
		before := f.revision
		if _, err := Run(t.Context(), c); err == nil || !strings.Contains(err.Error(), test.key+`"; choose another --prefix`) || f.revision != before {
			t.Errorf("%+v: %v; the revision went from %d to %d", test, err, before, f.revision)
		}
	}
}

func TestStandingPodsAreReused(t *testing.T) {
	t.Parallel()
	f := newFakeStore()
	const ownPuts = 20 + 20 + 3 + 2 // leases, nodes, pods, and the manifest twice
	for _, test := range []struct {
		podsPerNode, size, loads int
		keep                     bool
	}{{10, 50, 200, true}, {10, 50, 0, true}, {15, 50, 100, true}, {5, 60, 100, true}, {0, 60, 0, false}} {
		c := testConfig(t, f, 10)
		c.PodsPerNode, c.StandingBytes, c.Keep, f.batchPuts = test.podsPerNode, test.size, test.keep, 0
		if mustPass(t, c); f.batchPuts < test.loads || f.batchPuts > test.loads+ownPuts {
			t.Errorf("%+v: %d puts", test, f.batchPuts)
		}
	}
	if keys := f.keys(); len(keys) > 0 {
		t.Errorf("%q remain", keys)
	}
}

func TestInterruptRemovesTheKeys(t *testing.T) {
	t.Parallel()
	for _, phase := range []Phase{Loading, Measuring, Checking} {
		f := newFakeStore()
		c := testConfig(t, f, 10)
		ctx, cancel := context.WithCancel(t.Context())
		c.Progress = func(p Progress) {
			if p.Phase == phase {
				cancel()
			}
		}
		r, err := Run(ctx, c)
		cancel()
		if keys := f.keys(); len(keys) > 0 || (err != nil) != (phase == Loading) || err == nil && (!r.Interrupted || r.Err() != nil) {
			t.Errorf("%s: %+v, %v; %q remain", phase, r, err, keys)
		}
	}
}

// The store fails the writes of all steps after the second one, so the result does not depend on its speed.
func TestFindLimit(t *testing.T) {
	t.Parallel()
	want := []int{50, 100, 200, 141, 119, 109, 104, 104}
	f, ended := newFakeStore(), 0
	f.onGuarded = func(_ *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error) {
		if preloading := f.watches == ended*(int(resourceCount)+2); !preloading && ended >= 2 {
			return nil, rpctypes.ErrGRPCNoSpace
		}
		return execute(), nil
	}
	c := testConfig(t, f, 0)
	// A step is shorter than the interval, so no write overtakes another one.
	c.FindLimit, c.Nodes, c.APIServers, c.Threshold = true, want[0], 1, time.Minute
	c.Interval, c.Duration, c.Stop = time.Second, 50*time.Millisecond, nil
	c.Progress = func(p Progress) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if p.Phase == StepEnded {
			ended++
		}
	}
	r := mustPass(t, c)
	var tried []int
	for _, step := range r.Limit.Steps {
		tried = append(tried, step.Nodes)
	}
	if r.Limit.Nodes != 100 || r.Nodes != 100 || !slices.Equal(tried, want) {
		t.Errorf("steps: %+v\n%s", r.Limit.Steps, r.Text())
	}
}

// The store answers nothing until the warmup is over, and the run stops before a write of the measured time is due.
func TestWritesOfTheWarmupCountIfTheyEndAfterIt(t *testing.T) {
	t.Parallel()
	f, stop := newFakeStore(), make(chan struct{})
	c := testConfig(t, f, 1)
	c.Warmup, c.Interval, c.Stop = 200*time.Millisecond, 10*time.Minute, stop
	ready := make(chan struct{})
	c.Ready = func() { close(ready) }
	hang := sync.OnceFunc(func() {
		time.Sleep(c.Warmup)
		close(stop)
	})
	f.mu.Lock()
	f.onGuarded = func(_ *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error) {
		select {
		case <-ready:
			hang()
		default:
		}
		return execute(), nil
	}
	f.mu.Unlock()
	if r := mustPass(t, c); r.Ops == 0 || r.Events != 2*r.Ops || r.Latency.Max < 199 {
		t.Errorf("%s", r.Text())
	}
}

func TestRunWithoutAWriteFails(t *testing.T) {
	if (&Report{}).Err() == nil || (&Report{Interrupted: true}).Err() != nil {
		t.Error("only an interrupted run may have measured nothing")
	}
}
