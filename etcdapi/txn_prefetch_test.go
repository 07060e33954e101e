package etcdapi

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// tripRig counts round trips. It holds all requests until every goroutine waits, and then answers them together.
type tripRig struct {
	routertest.Direct
	t      *testing.T
	s      *kvService
	budget *admission.Budget
	holds  atomic.Bool
	held   chan func()
	onTrip func() // may be nil
}

type heldStream struct {
	router.Stream
	rig *tripRig
}

func (r *tripRig) Open(address string, h router.StreamHandler) router.Stream {
	return heldStream{r.Direct.Open(address, h), r}
}

func (s heldStream) Ready(fill func([]byte) []byte) {
	if !s.rig.holds.Load() {
		s.Stream.Ready(fill)
		return
	}
	s.rig.held <- func() { s.Stream.Ready(fill) }
}

const tripKeys = 400

func tripKey(i int) []byte { return fmt.Appendf(nil, "k%04d/", i) }
func tripEnd(i int) []byte { return client.PrefixEnd(tripKey(i)) }

// newTripRig returns a cluster that has tripKeys leases, and as many ranges of two keys.
func newTripRig(t *testing.T, shards int) *tripRig {
	r := &tripRig{t: t, held: make(chan func(), 100),
		budget: admission.NewBudget(256<<20).WithSlot(512<<20, noMoreMemory)}
	r.Cluster = routertest.NewCluster(1, 3, 1)
	for i := 1; i < shards; i++ {
		r.Cluster.Split(shard.UserKey(tripKey(i * tripKeys / shards)))
	}
	r.Cluster.Publish()
	for i := range tripKeys {
		r.put(tripKey(i), 1)
		r.put(append(tripKey(i), 'x'), 2)
		r.Cluster.Apply(&shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{ID: shard.LeaseID(i + 1)}})
	}
	c := r.clientOfNode()
	if _, err := c.Count(t.Context(), nil, nil, 0); err != nil { // finds all leaders
		t.Fatal(err)
	}
	r.s = newKVService(New(nodeConfigIn(t, r.Cluster, c)))
	return r
}

// clientOfNode returns the client of a node that has no replicas, so that the leaders serve all its reads.
func (r *tripRig) clientOfNode() *client.Client {
	env, closed := prod.New(), make(chan struct{})
	own := router.New(router.Config{Env: env, Dialer: r, Endpoints: []string{r.Cluster.AddressOf(1)},
		LocalReplica: func([]byte, bool, shard.Revision) (shard.ReplicaID, *shard.Descriptor) { return 0, nil }})
	r.t.Cleanup(func() {
		own.Shutdown(func() { close(closed) })
		<-closed
		env.Close()
	})
	return client.FromRouter(own)
}

func (r *tripRig) put(key []byte, valueBytes int) {
	r.Cluster.Change(func() {
		r.Cluster.Apply(&shard.Command{Kind: shard.KindPut, Key: shard.UserKey(key), Value: make([]byte, valueBytes)})
	})
}

func (r *tripRig) run(q *pb.TxnRequest) (res *pb.TxnResponse, trips int, err error) {
	ctx := r.t.Context()
	call := &rpc.Call{Context: ctx, Method: &rpc.Method{}, Caller: authn.Trusted,
		Memory: r.budget.Connection(ctx).NewReservation()}
	var done atomic.Bool
	r.holds.Store(true)
	defer r.holds.Store(false)
	go func() {
		res, err = r.s.Txn(call, q)
		done.Store(true)
	}()
	for synctest.Wait(); len(r.held) > 0; synctest.Wait() {
		if !done.Load() {
			trips++
		}
		if r.onTrip != nil {
			r.onTrip()
		}
		for range len(r.held) {
			(<-r.held)()
		}
	}
	if !done.Load() {
		r.t.Fatal("the transaction waits for a timer")
	}
	return res, trips, err
}

func opOf(request proto.Message) *pb.RequestOp {
	switch r := request.(type) {
	case *pb.RangeRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
	case *pb.PutRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
	case *pb.DeleteRangeRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: request.(*pb.TxnRequest)}}
}

// txnBuilder adds the i-th element to a transaction. end is nil for a single key.
type txnBuilder func(q *pb.TxnRequest, i int, key, end []byte)

func (add txnBuilder) build(n int, ranges bool) *pb.TxnRequest {
	q := &pb.TxnRequest{}
	for i := range n {
		var end []byte
		if ranges {
			end = tripEnd(i)
		}
		add(q, i, tripKey(i), end)
	}
	return q
}

func gets(options *pb.RangeRequest) txnBuilder {
	return func(q *pb.TxnRequest, i int, key, end []byte) {
		r := proto.CloneOf(options)
		r.Key, r.RangeEnd, r.Revision = key, end, r.Revision*int64(tripKeys+i)
		q.Success = append(q.Success, opOf(r))
	}
}

func puts(options *pb.PutRequest) txnBuilder {
	return func(q *pb.TxnRequest, i int, key, _ []byte) {
		r := proto.CloneOf(options)
		r.Key, r.Lease = key, r.Lease*int64(i+1)
		q.Success = append(q.Success, opOf(r))
	}
}

func deletes(suffix string, prevKV bool) txnBuilder {
	return func(q *pb.TxnRequest, _ int, key, end []byte) {
		r := &pb.DeleteRangeRequest{Key: slices.Concat(key, []byte(suffix)), RangeEnd: end, PrevKv: prevKV}
		q.Success = append(q.Success, opOf(r))
	}
}

func compares(target pb.Compare_CompareTarget) txnBuilder {
	return func(q *pb.TxnRequest, _ int, key, end []byte) {
		q.Compare = append(q.Compare, &pb.Compare{Key: key, RangeEnd: end, Target: target, Result: pb.Compare_GREATER})
	}
}

func both(first, second txnBuilder) txnBuilder {
	return func(q *pb.TxnRequest, i int, key, end []byte) {
		first(q, i, key, end)
		second(q, i, key, end)
	}
}

func siblings(add txnBuilder) txnBuilder {
	return func(q *pb.TxnRequest, i int, key, end []byte) {
		nested := &pb.TxnRequest{}
		add(nested, i, key, end)
		q.Success = append(q.Success, opOf(nested))
	}
}

// chain nests each transaction in the failure branch of the next.
func chain(q *pb.TxnRequest, _ int, key, end []byte) {
	q.Failure = []*pb.RequestOp{opOf(&pb.TxnRequest{Compare: q.Compare, Failure: q.Failure})}
	q.Compare = []*pb.Compare{{Key: key, RangeEnd: end, Target: pb.Compare_MOD}}
}

func TestTxnRoundTrips(t *testing.T) {
	cputest.Long(t)
	put, compare := puts(&pb.PutRequest{}), compares(pb.Compare_MOD)
	// Ranges take turns in the 32 scan slots of their connection, after a first window of 8.
	const scans, scansAndCounts = 1 + (tripKeys-8+31)/32, 1 + (2*tripKeys-8+31)/32
	for _, c := range []struct {
		name         string
		add          txnBuilder
		keys, ranges int // round trips; 0: not applicable
	}{
		{"compare", compare, 3, 1 + scans},
		{"compare values", compares(pb.Compare_VALUE), 3, 1 + scans},
		{"compare and put", both(compare, put), 2, 2 + scans},
		{"get", gets(&pb.RangeRequest{}), 3, 1 + scans},
		{"get revision", gets(&pb.RangeRequest{Revision: 1}), 3, 1 + scans},
		{"get count_only", gets(&pb.RangeRequest{CountOnly: true}), 3, 1 + scans},
		{"get count_only revision", gets(&pb.RangeRequest{CountOnly: true, Revision: 1}), 3, 1 + scans},
		{"get keys_only serializable", gets(&pb.RangeRequest{KeysOnly: true, Serializable: true}), 3, 1 + scans},
		{"get limit", gets(&pb.RangeRequest{Limit: 1}), 3, 1 + scansAndCounts},
		{"get last", gets(&pb.RangeRequest{Limit: 1, SortOrder: pb.RangeRequest_DESCEND}), 3, 1 + scansAndCounts},
		{"get sorted", gets(&pb.RangeRequest{SortTarget: pb.RangeRequest_VALUE, KeysOnly: true}), 3, 1 + scans},
		{"get filtered", gets(&pb.RangeRequest{MinModRevision: 99, MaxCreateRevision: 9, Limit: 1}), 3, 1 + scans},
		{"put and get", both(put, gets(&pb.RangeRequest{Limit: 1})), 3, 1 + scans},
		{"put and count", both(put, gets(&pb.RangeRequest{CountOnly: true})), 3, 1 + scans},
		{"put", put, 1, 0},
		{"put leases", puts(&pb.PutRequest{Lease: 1}), 1, 0},
		{"put prev_kv", puts(&pb.PutRequest{PrevKv: true}), 3, 0},
		{"put ignore_value", puts(&pb.PutRequest{IgnoreValue: true}), 3, 0},
		{"put ignore_lease", puts(&pb.PutRequest{IgnoreLease: true}), 3, 0},
		{"delete", deletes("", false), 2, 3},
		{"delete prev_kv", deletes("", true), 4, 2 + 2*scans},
		{"delete absent", deletes("z", false), 5, 1 + scans},
		{"delete absent prev_kv", deletes("z", true), 5, 1 + scans},
		{"nested", siblings(both(compare, gets(&pb.RangeRequest{}))), 5, 1 + 2*scans},
		{"nested twice", siblings(siblings(both(compare, put))), 4, 2 + scans},
		{"nested ignore_value", siblings(puts(&pb.PutRequest{IgnoreValue: true})), 4, 0},
		{"nested deeply", chain, 4, 1 + scans},
	} {
		for _, shards := range []int{1, 5} {
			for ranges, want := range map[bool]int{false: c.keys, true: c.ranges} {
				if want == 0 {
					continue
				}
				t.Run(fmt.Sprintf("%s/shards=%d/ranges=%v", c.name, shards, ranges), func(t *testing.T) {
					inBubble(t, func(t *testing.T) {
						r, q := newTripRig(t, shards), c.add.build(tripKeys, ranges)
						res, trips, err := r.run(q)
						if err != nil || trips > want {
							t.Fatalf("%d round trips, want %d: %v", trips, want, err)
						}
						r.checkGets(q, res)
					})
				})
			}
		}
	}
}

// checkGets compares the gets of a transaction with calls of Range.
func (r *tripRig) checkGets(q *pb.TxnRequest, res *pb.TxnResponse) {
	for i, op := range q.Success {
		if op.GetRequestRange() == nil {
			return
		}
		want, err := r.s.Range(r.t.Context(), op.GetRequestRange())
		if got := res.Responses[i].GetResponseRange(); err != nil || !proto.Equal(got, want) {
			r.t.Fatalf("get %d: %.200v, want %.200v: %v", i, got, want, err)
		}
	}
}

func TestRefusedTxnChecksItsLeasesSideBySide(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := newTripRig(t, 1)
		for i, want := range []error{rpctypes.ErrGRPCKeyNotFound, rpctypes.ErrGRPCLeaseNotFound} {
			q := puts(&pb.PutRequest{Lease: 1}).build(tripKeys+i, false)
			q.Success = append(q.Success, opOf(&pb.PutRequest{Key: []byte("absent"), IgnoreValue: true}))
			if _, trips, err := r.run(q); statusOf(t.Context(), err) != want || trips > 4 {
				t.Errorf("%d round trips: %v, want %v", trips, err, want)
			}
		}
	})
}

func TestTxnSendsNoNeedlessReads(t *testing.T) {
	compare, get := compares(pb.Compare_MOD), gets(&pb.RangeRequest{})
	count := gets(&pb.RangeRequest{CountOnly: true}).build(1, true).Success
	inBubble(t, func(t *testing.T) {
		r := newTripRig(t, 1)
		for i, c := range []struct {
			q        *pb.TxnRequest
			commands int
		}{
			{both(compare, get).build(1, false), 2},
			{both(compare, puts(&pb.PutRequest{PrevKv: true})).build(1, false), 1},
			{gets(&pb.RangeRequest{Limit: 5}).build(1, true), 2},
			{&pb.TxnRequest{Success: slices.Repeat(count, 1000)}, 2},
			{both(compare, deletes("", true)).build(1, false), 1},
		} {
			before := r.Cluster.Commands()
			if _, _, err := r.run(c.q); err != nil || r.Cluster.Commands()-before != c.commands {
				t.Errorf("case %d: %d commands, want %d: %v", i, r.Cluster.Commands()-before, c.commands, err)
			}
		}
	})
}

func TestUntakenBranchMayNameAShardWithoutALeader(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r, nested := newTripRig(t, 2), siblings(compares(pb.Compare_MOD)).build(tripKeys, false).Success
		r.s.cfg.SpansShards = func(start, end []byte, _ int) bool {
			return r.Cluster.ShardOf(shard.UserKey(start)) != r.Cluster.ShardOf(shard.UserKey(end))
		}
		r.Cluster.Change(func() { r.Cluster.ShardOf(shard.UserKey(tripKey(tripKeys))).Lead(0) })
		if _, _, err := r.run(&pb.TxnRequest{Success: nested[:20], Failure: nested[tripKeys-20:]}); err != nil {
			t.Error(err)
		}
	})
}

func TestPrefetchStaysWithinItsMemory(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const keys = 40
		r := newTripRig(t, 1)
		var reads []kvRead
		for i := getsAtOnce; i < keys; i++ { // the first window finds only small values
			r.put(tripKey(i), 100<<10)
			reads = append(reads, kvRead{start: string(tripKey(i))})
		}
		w := startWindow(t.Context(), r.s, reads, readOverheadBytes)
		kept := slices.DeleteFunc(reads, func(read kvRead) bool { return w.await(read) == nil })
		w.close(t.Context())
		if len(kept) > getsAtOnce+2 {
			t.Errorf("%d values of 100 KiB are kept in %d bytes", len(kept), w.reserved)
		}
		q := gets(&pb.RangeRequest{}).build(keys, false)
		res, trips, err := r.run(q)
		if err != nil || trips > 4 {
			t.Fatalf("%d round trips: %v", trips, err)
		}
		r.checkGets(q, res)

		// A window is reserved and released. Without room for one, the transaction only takes longer.
		for budget, fits := range map[int]bool{64 << 20: true, 1 << 20: false} {
			most := 0
			r.budget = admission.NewBudget(budget)
			r.onTrip = func() {
				held, _ := r.budget.Usage()
				most = max(most, held)
			}
			res, _, err := r.run(compares(pb.Compare_VALUE).build(tripKeys, false))
			if held, _ := r.budget.Usage(); !res.GetSucceeded() || (most > 3<<20) != fits || held > 0 {
				t.Errorf("of %d bytes up to %d were held, and %d still are: %v", budget, most, held, err)
			}
		}
	})
}

func TestLongTxnReservesMemoryForItsOperations(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r, put := newTripRig(t, 1), puts(&pb.PutRequest{})
		held := 0
		r.onTrip = func() { held, _ = r.budget.Usage() }
		for q, want := range map[*pb.TxnRequest]int{
			put.build(128, false): 0, put.build(1000, false): 1000 << 10, siblings(put).build(500, false): 1000 << 10,
		} {
			if _, _, err := r.run(q); err != nil || held != want {
				t.Errorf("%d operations hold %d bytes, want %d: %v", len(q.Success), held, want, err)
			}
		}
		// A small node serves a response that takes half of its slot.
		r.s.answerBytesMax = 4 << 20
		for i := getsAtOnce; i < tripKeys; i++ {
			r.put(tripKey(i), 5<<10)
		}
		for _, n := range []int{tripKeys, 5000} {
			r.budget = admission.NewBudget(1<<20).WithSlot(4<<20, noMoreMemory)
			if _, _, err := r.run(gets(&pb.RangeRequest{}).build(n, false)); err != nil {
				t.Errorf("%d gets: %v", n, err)
			}
		}
	})
}

func TestLargeCountsOfATxnDoNotCrowdThePacer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := newTripRig(t, 1)
		r.s.cfg.SpansShards = func([]byte, []byte, int) bool { return true }
		r.s.pacers[admission.LargeCounts] = &notingPacer{}
		for _, options := range []*pb.RangeRequest{{CountOnly: true}, {Limit: 1}} {
			if _, trips, err := r.run(gets(options).build(20, true)); err != nil || trips < 20 {
				t.Errorf("%v: 20 counts in %d round trips: %v", options, trips, err)
			}
		}
	})
}

func TestWriteWithOversizedGetsSaysSo(t *testing.T) {
	cluster := routertest.NewCluster(1, 1, 1)
	s, ctx := serviceWithKeys(t, cluster, 400, 10<<10)
	put, get := &pb.PutRequest{Key: []byte("a")}, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	_, err := s.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{opOf(put), opOf(get)}})
	err = s.statusOfCall(ctx, err)
	_, written := cluster.Value(shard.UserKey(put.Key))
	if !written || status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "writes were applied") {
		t.Errorf("written %v: %v", written, err)
	}
}

// inBubble runs a test with package synctest. The client pools channels, which must not enter or leave a bubble. Two
// collections empty the pools.
func inBubble(t *testing.T, test func(*testing.T)) {
	emptyPools := func() {
		runtime.GC()
		runtime.GC()
	}
	emptyPools()
	defer emptyPools()
	synctest.Test(t, test)
}
