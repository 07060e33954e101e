package kubernetes

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
)

// resourceOf returns the name of a key's collection.
func resourceOf(key []byte) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(string(key), DefaultConfig().Prefix), "/")
	return name
}

// stopWhen makes a run last until a condition of its step holds, and its store has executed the writes of testConfig.
func stopWhen(f *fakeStore, c *Config, condition func(*step) bool) {
	var holds atomic.Bool
	f.awaited = holds.Load
	c.Progress = func(p Progress) {
		if p.Phase == Measuring && condition(p.step) {
			holds.Store(true)
		}
	}
}

func hasChecks(count int) func(*step) bool {
	return func(s *step) bool {
		s.passes.mu.Lock()
		defer s.passes.mu.Unlock()
		return len(s.passes.checks) >= count
	}
}

func hasRestarted(s *step) bool {
	s.passes.mu.Lock()
	defer s.passes.mu.Unlock()
	return s.passes.restart != nil
}

// sent is what a store has seen of a run.
type sent struct {
	counted, paged, listed, gotBeforeDelete string // the names of the collections
	watches                                 int
	ttl                                     int64
	ordered, updatesNodes                   bool
}

func TestRequestsOfEachVersion(t *testing.T) {
	t.Parallel()
	for version, want := range map[Version]sent{
		Version133: {counted: "events leases pods", paged: "events leases pods", watches: 6, ttl: 3660, ordered: true},
		Version134: {counted: "events", paged: "events", listed: "leases nodes pods quiet-000 quiet-001",
			gotBeforeDelete: "pods", watches: 12, ttl: 75, updatesNodes: true},
	} {
		f, loading := newFakeStore(), false
		type set = map[string]bool
		counted, paged, listed, got, deleted := set{}, set{}, set{}, set{}, set{}
		f.onRange = func(request *pb.RangeRequest, _ *pb.RangeResponse) {
			switch name := resourceOf(request.Key); {
			case !loading: // the requests before and after the load do not count
			case request.CountOnly:
				counted[name] = true
			case request.Limit == pageKeys:
				paged[name] = true
			case request.Limit == cachePageKeys && request.Revision != 0:
				listed[name] = true
			case request.RangeEnd == nil:
				got[string(request.Key)] = true
			}
		}
		f.onGuarded = func(request *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error) {
			if key := request.Success[0].GetRequestDeleteRange().GetKey(); got[string(key)] {
				deleted[resourceOf(key)] = true
			}
			return execute(), nil
		}
		c := testConfig(t, f, testWrites)
		c.Version, c.PodsPerNode = version, 5
		stopWhen(f, &c, func(s *step) bool {
			counts, _ := s.counts.Summary()
			return counts > 20 && (version == Version133 || hasChecks(1)(s))
		})
		stop := c.Progress
		c.Progress = func(p Progress) {
			stop(p)
			f.mu.Lock()
			defer f.mu.Unlock()
			loading = p.Phase == Measuring
		}
		r := mustPass(t, c)
		names := func(s set) string { return strings.Join(slices.Sorted(maps.Keys(s)), " ") }
		var standing []string
		seen := sent{names(counted), names(paged), names(listed), names(deleted), f.watches, f.ttls[1], false, false}
		for _, e := range f.history {
			if resourceOf(e.Kv.Key) == "pods" && len(standing) < 100 {
				standing = append(standing, string(e.Kv.Key))
			}
			seen.updatesNodes = seen.updatesNodes || (resourceOf(e.Kv.Key) == "nodes" && e.Kv.Version > 1)
		}
		if seen.ordered = slices.IsSorted(standing); seen != want || r.Watches != want.watches || len(f.keys()) > 0 {
			t.Errorf("%s: %+v, want %+v\n%s", version, seen, want, r.Text())
		}
	}
}

func TestEachResourceHasItsOwnConnection(t *testing.T) {
	t.Parallel()
	f := newFakeStore()
	var resources, connections sync.Map // of the gets of consistent lists
	count := func(m *sync.Map) (n int) {
		m.Range(func(_, _ any) bool { n++; return true })
		return n
	}
	f.beforeRange = func(ctx context.Context, request *pb.RangeRequest) error {
		if client, _ := peer.FromContext(ctx); request.RangeEnd == nil && request.Limit == 1 {
			resources.Store(string(request.Key), true)
			connections.Store(client.Addr.String(), true)
		}
		return nil
	}
	c := testConfig(t, f, 1)
	c.APIServers, c.QuietResources = 1, 6
	stopWhen(f, &c, func(s *step) bool { lists, _ := s.lists.Summary(); return lists > 200 && count(&resources) == 10 })
	// One more connection makes the requests before and after the load.
	if mustPass(t, c); count(&resources) != 10 || count(&connections) != 11 {
		t.Errorf("%d resources on %d connections", count(&resources), count(&connections))
	}
}

func TestChecksReadEveryObject(t *testing.T) {
	t.Parallel()
	for _, version := range []Version{Version134, Version137} {
		f := newFakeStore()
		f.beforeRange = func(ctx context.Context, request *pb.RangeRequest) error {
			if _, has := ctx.Deadline(); has && request.Limit == cachePageKeys {
				t.Error("a list has a deadline")
			}
			return nil
		}
		f.onRange = func(request *pb.RangeRequest, answer *pb.RangeResponse) {
			if request.Limit == cachePageKeys && len(answer.Kvs) > 30 { // as Kiloraft ends a large page early
				answer.Kvs, answer.More = answer.Kvs[:30], true
			}
		}
		c := testConfig(t, f, 1)
		c.Version, c.PodsPerNode, c.CheckInterval = version, 5, 50*time.Millisecond
		stopWhen(f, &c, hasChecks(6))
		r, done := mustPass(t, c), map[int]bool{}
		for _, p := range r.Checks {
			// 100 standing pods, 20 leases, 20 nodes, and up to 4 pods that come and go.
			whole := p.Objects >= 140 && p.Objects <= 144 && p.Bytes > 120*100+20*LeaseBytes && p.MBPerSec > 0
			if p.Outcome == PassDone && whole {
				done[p.APIServer] = true
			} else if p.Outcome != PassUnfinished {
				t.Errorf("%s: %+v", version, p)
			}
		}
		if len(done) == 0 || (f.streams > 0) != (version == Version137) {
			t.Errorf("%s: %d streams\n%s", version, f.streams, r.Text())
		}
	}
}

func TestWrongListsAreFound(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*pb.RangeResponse){
		"a key is missing":          func(a *pb.RangeResponse) { a.Kvs = a.Kvs[1:] },
		"a key is not even counted": func(a *pb.RangeResponse) { a.Kvs, a.Count = a.Kvs[1:], a.Count-1 },
		"a key is repeated":         func(a *pb.RangeResponse) { a.Kvs[1] = a.Kvs[0] },
		"a key is too new": func(a *pb.RangeResponse) {
			a.Kvs[0] = &mvccpb.KeyValue{Key: a.Kvs[0].Key, ModRevision: a.Header.Revision + 1}
		},
	} {
		f := newFakeStore()
		f.onRange = func(request *pb.RangeRequest, answer *pb.RangeResponse) {
			if request.Limit == cachePageKeys && isLease(request.Key) {
				spoil(answer)
			}
		}
		c := testConfig(t, f, 1)
		stopWhen(f, &c, hasChecks(1))
		if r := mustRun(t, c); r.WrongAnswers != 1 {
			t.Errorf("%s\n%s", name, r.Text())
		}
	}
}

// The list of pods waits until the run has compacted several times.
func TestSlowCheck(t *testing.T) {
	t.Parallel()
	for wait, want := range map[time.Duration]PassOutcome{time.Hour: PassDone, 0: PassCompacted} {
		f, proceed := newFakeStore(), make(chan struct{})
		f.beforeRange = func(_ context.Context, request *pb.RangeRequest) error {
			if request.Limit == cachePageKeys && resourceOf(request.Key) == "pods" {
				<-proceed
			}
			return nil
		}
		c, release := testConfig(t, f, 1), sync.OnceFunc(func() { close(proceed) })
		c.CompactWait = wait
		stopWhen(f, &c, func(s *step) bool {
			if s.compactions.Load() > 5 {
				release()
			}
			return hasChecks(1)(s) && s.compacted.Load() > 100 // compaction goes on afterward
		})
		if r := mustRun(t, c); r.Checks[0].Outcome != want || (r.Err() == nil) != (want == PassDone) {
			t.Errorf("--compact-wait %v\n%s", wait, r.Text())
		}
	}
}

// No list of the restart is answered before all have arrived, and the first list of pods is compacted.
func TestRestart(t *testing.T) {
	t.Parallel()
	const cached = 5
	f, allArrived := newFakeStore(), make(chan struct{})
	var lists, listsOfPods atomic.Int64
	f.beforeRange = func(_ context.Context, request *pb.RangeRequest) error {
		if request.Limit != cachePageKeys {
			return nil
		}
		if lists.Add(1) == cached {
			close(allArrived)
		}
		<-allArrived
		if resourceOf(request.Key) == "pods" && listsOfPods.Add(1) == 1 {
			return rpctypes.ErrGRPCCompacted
		}
		return nil
	}
	c := testConfig(t, f, testWrites)
	c.CheckInterval, c.RestartAfter, c.CompactInterval = 0, 50*time.Millisecond, time.Second
	stopWhen(f, &c, hasRestarted)
	r := mustPass(t, c)
	if p := r.Restart; p.Outcome != PassDone || p.APIServer != 2 || p.StartedOver != 1 || p.Objects < 40 ||
		p.Seconds < relistPause.Seconds() || f.watches != r.Watches*3/2 || r.WatchesResumed+r.WatchesCompacted > 0 {
		t.Errorf("%d watches\n%s", f.watches, r.Text())
	}
}

func TestEventsAreCheckedAfterARestart(t *testing.T) {
	t.Parallel()
	f, seen := newFakeStore(), 0
	f.onEvent = func(watch int, e *mvccpb.Event) ([]*mvccpb.Event, error) {
		if watch > 12 && bytes.HasSuffix(e.Kv.Key, []byte("lease/node-0000001")) {
			if seen++; seen == 2 {
				return nil, nil
			}
		}
		return []*mvccpb.Event{e}, nil
	}
	f.awaited = func() bool { return seen > 2 }
	c := testConfig(t, f, 1)
	c.RestartAfter, c.Compaction = time.Millisecond, CompactNever
	if r := mustRun(t, c); r.LostEvents != 1 || r.Violations() != 1 {
		t.Error(r.Text())
	}
}

func TestPassesEndWithTheLoad(t *testing.T) {
	t.Parallel()
	f := newFakeStore()
	var waiting atomic.Int64
	f.beforeRange = func(ctx context.Context, request *pb.RangeRequest) error {
		if request.Limit == cachePageKeys && isLease(request.Key) {
			waiting.Add(1)
			<-ctx.Done()
		}
		return ctx.Err()
	}
	f.awaited = func() bool { return waiting.Load() == 2 }
	c := testConfig(t, f, testWrites)
	c.RestartAfter = time.Millisecond
	if r := mustPass(t, c); r.Checks[0].Outcome != PassUnfinished || r.Restart.Outcome != PassUnfinished {
		t.Error(r.Text())
	}
}

// The answer to one event is lost, and the event expires before it is sent again.
func TestEventsExpire(t *testing.T) {
	t.Parallel()
	f, created, expired := newFakeStore(), 0, 0
	f.onGuarded = func(request *pb.TxnRequest, execute func() *pb.TxnResponse) (*pb.TxnResponse, error) {
		answer := execute()
		if resourceOf(request.Compare[0].Key) != "events" {
			return answer, nil
		}
		if created++; created == 5 {
			expired = f.expire()
			return nil, rpctypes.ErrGRPCTimeout
		}
		return answer, nil
	}
	c := testConfig(t, f, testWrites)
	c.EventTTL, c.Compaction = 20*time.Second, CompactNever
	if r := mustPass(t, c); expired != 5 || r.EventsExpired != 5 || f.ttls[1] != 25 {
		t.Errorf("%d expired, with a TTL of %d\n%s", expired, f.ttls[1], r.Text())
	}
}

func TestEachNodeReportsItsStatus(t *testing.T) {
	c := DefaultConfig()
	s, reports := c.newSchedule(0, 3000), map[uint32]int{}
	for i := range s.dueBefore(5 * time.Minute) {
		if w := s.write(i); w.resource == nodeObjects {
			reports[w.slot]++
		}
	}
	if counts := slices.Collect(maps.Values(reports)); len(counts) != 3000 || slices.Max(counts) != 1 {
		t.Errorf("%d nodes, up to %d times", len(counts), slices.Max(counts))
	}
}

// Concurrent puts alone would mix only neighbors.
func TestPreloadHasARandomOrder(t *testing.T) {
	t.Parallel()
	f := newFakeStore()
	c := testConfig(t, f, 1)
	c.PodsPerNode, c.Keep = 2*podsPerNamespace/c.Nodes, true
	mustPass(t, c)
	early := 0 // puts of the second namespace
	for _, e := range f.history[:podsPerNamespace/2] {
		if bytes.Contains(e.Kv.Key, []byte("namespace-0000001")) {
			early++
		}
	}
	if early < podsPerNamespace/8 {
		t.Errorf("%d of the first puts are in the second half of the keys", early)
	}
}

func TestShuffled(t *testing.T) {
	for _, count := range []uint64{1, 2, 3, 64, 1000, 100_000} {
		position := make([]int, count)
		for i := range count {
			position[shuffled(i, count)] = int(i + 1)
		}
		distance := 0 // between the writes of neighbors, which is a third of count in a random order
		for i := range position[1:] {
			distance += max(position[i]-position[i+1], position[i+1]-position[i])
		}
		ratio := float64(distance) / float64(count*count)
		if slices.Contains(position, 0) || (count >= 1000 && (ratio < 0.3 || ratio > 0.37)) {
			t.Errorf("%d numbers: neighbors are %.2f apart", count, ratio)
		}
	}
}

func TestPagesKeepNoObjects(t *testing.T) {
	allocations := func(keys int) float64 {
		answer := &pb.RangeResponse{Count: int64(keys)}
		for range keys {
			answer.Kvs = append(answer.Kvs, &mvccpb.KeyValue{Key: []byte("key"), Value: Content(0, 3000)})
		}
		encoded, _ := proto.Marshal(answer) // the message is valid
		return testing.AllocsPerRun(10, func() {
			p := &page{read: &volume{}}
			err := p.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded)}, &pb.RangeResponse{})
			if err != nil || p.keys != p.Count || p.read.bytes.Load() != uint64(3003*keys) || cap(p.buffer) > 10_000 {
				t.Fatalf("%v: %d keys, a buffer of %d bytes", err, p.keys, cap(p.buffer))
			}
		})
	}
	if few, many := allocations(100), allocations(1000); many > few {
		t.Errorf("%v allocations for 100 objects, and %v for 1,000", few, many)
	}
}
