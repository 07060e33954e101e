package load

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/bench/kubernetes"
)

// Guarded is the workload of kube-apiserver's updates: a transaction that compares a key's mod_revision,
// and puts or gets the key. Each node has a watch with prev_kv of all keys. It uses etcd's API for every store.
const Guarded bench.Workload = "guarded"

// fillBatchKeys is below etcd's limit of 128 operations in a transaction.
const fillBatchKeys = 100

// allKeys is both the start and the end of the range of all keys.
var allKeys = []byte{0}

// guardedLoad is a run of the workload Guarded.
type guardedLoad struct {
	*Task
	conns     []*grpc.ClientConn // one for each node
	keys      [][]byte           // sorted
	revisions []int64            // of each key; client c owns the keys c, c+Clients, …
	updates   atomic.Int64       // that were answered
	events    atomic.Int64       // of all watches
}

func (t *Task) measureGuarded(ctx context.Context) (*Result, error) {
	if uint64(t.Clients) > t.Keys {
		return nil, fmt.Errorf("%d clients need at least as many keys, and there are %d", t.Clients, t.Keys)
	}
	g := &guardedLoad{Task: t, revisions: make([]int64, t.Keys)}
	for i := range t.Keys {
		// `kiloraft init --shards` divides the first two bytes evenly.
		key := binary.BigEndian.AppendUint16(nil, uint16(i<<16/t.Keys))
		g.keys = append(g.keys, fmt.Appendf(key, "/registry/leases/kube-node-lease/node-%08d", i))
	}
	for _, endpoint := range t.Endpoints {
		conn, err := kubernetes.Dial(endpoint, insecure.NewCredentials())
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		g.conns = append(g.conns, conn)
	}
	if t.Fill {
		if err := g.fill(ctx); err != nil {
			return nil, fmt.Errorf("filling: %w", err)
		}
	}
	if err := g.readRevisions(ctx); err != nil {
		return nil, fmt.Errorf("reading the revisions: %w", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for _, conn := range g.conns {
		if err := g.watch(ctx, conn, cancel); err != nil {
			return nil, fmt.Errorf("opening a watch: %w", err)
		}
	}
	if t.Fill {
		time.Sleep(t.Settle) // no request comes between this pause and the load
	}
	result, err := g.measure(ctx)
	return result, errors.Join(context.Cause(ctx), err)
}

func (g *guardedLoad) fill(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(fillClients)
	for keys := range slices.Chunk(g.keys, fillBatchKeys) {
		group.Go(func() error {
			txn := &pb.TxnRequest{}
			for _, key := range keys {
				put := &pb.PutRequest{Key: key, Value: kubernetes.Content(rand.Uint64(), g.ValueBytes)}
				txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
			}
			_, err := pb.NewKVClient(g.conns[0]).Txn(ctx, txn)
			return err
		})
	}
	return group.Wait()
}

func (g *guardedLoad) readRevisions(ctx context.Context) error {
	answer, err := pb.NewKVClient(g.conns[0]).Range(ctx, &pb.RangeRequest{Key: allKeys, RangeEnd: allKeys, KeysOnly: true})
	if err != nil {
		return err
	}
	if len(answer.Kvs) != len(g.keys) {
		return fmt.Errorf("the store has %d keys instead of %d", len(answer.Kvs), len(g.keys))
	}
	for i, kv := range answer.Kvs {
		g.revisions[i] = kv.ModRevision
	}
	return nil
}

// watch opens a watch, and counts its events until ctx ends.
func (g *guardedLoad) watch(ctx context.Context, conn *grpc.ClientConn, fail context.CancelCauseFunc) error {
	stream, err := pb.NewWatchClient(conn).Watch(ctx, kubernetes.ReuseEvents())
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: allKeys, RangeEnd: allKeys, PrevKv: true, StartRevision: slices.Max(g.revisions) + 1}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return err
	}
	if _, err := stream.Recv(); err != nil { // says that the watch was created
		return err
	}
	go func() {
		for {
			answer, err := stream.Recv()
			if err == nil && answer.Canceled {
				err = errors.New(answer.CancelReason)
			}
			if err != nil {
				fail(fmt.Errorf("a watch has ended: %w", err))
				return
			}
			g.events.Add(int64(len(answer.Events)))
		}
	}()
	return nil
}

func (g *guardedLoad) measure(ctx context.Context) (*Result, error) {
	warmupRate := 0.0
	if g.PacedWarmup {
		warmupRate = g.Rate
	}
	if _, err := g.run(ctx, g.Warmup, warmupRate, g.Seed); err != nil {
		return nil, err
	}
	switchesBefore, switchesErr := readSwitches(g.Servers)
	before, err := g.readCosts()
	if err := errors.Join(err, switchesErr); err != nil {
		return nil, err
	}
	report, err := g.run(ctx, g.Duration, g.Rate, g.Seed+1)
	if err != nil {
		return nil, err
	}
	after, err := g.readCosts()
	switches, switchesErr := readSwitches(g.Servers)
	if err := errors.Join(err, switchesErr); err != nil {
		return nil, err
	}
	result := newResult(report, before, after)
	result.Switches = float64(switches.since(switchesBefore)) / float64(max(result.Ops, 1))
	if g.CountSyscalls {
		err = g.measureSyscalls(ctx, result)
	}
	return result, err
}

// measureSyscalls returns an error if the load fails. That the machine cannot count is a result.
func (g *guardedLoad) measureSyscalls(ctx context.Context, result *Result) (loadErr error) {
	before := g.updates.Load()
	calls, err := countSyscalls(ctx, g.Servers, func() { _, loadErr = g.run(ctx, g.Duration, g.Rate, g.Seed+2) })
	if err != nil {
		result.SyscallsError = err.Error()
	}
	result.Syscalls = calls / float64(max(g.updates.Load()-before, 1))
	return loadErr
}

// run updates keys for some time, and waits for their events: a store gains nothing by sending them late.
func (g *guardedLoad) run(ctx context.Context, d time.Duration, rate float64, seed uint64) (*bench.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, d+operationTimeout)
	defer cancel()
	began, latencies := time.Now(), make([][]time.Duration, g.Clients)
	var group errgroup.Group
	for c := range g.Clients {
		group.Go(func() (err error) {
			latencies[c], err = g.runClient(ctx, c, schedule{began, began.Add(d), rate}, seed)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	for want := g.updates.Load() * int64(len(g.conns)); g.events.Load() != want; {
		if !bench.Sleep(ctx, time.Millisecond) {
			return nil, fmt.Errorf("the watches got %d events instead of %d", g.events.Load(), want)
		}
	}
	return reportLatencies(slices.Concat(latencies...), time.Since(began)), nil
}

// schedule says when updates are due.
type schedule struct {
	start, end time.Time
	rate       float64 // per second; 0: a closed loop
}

// await waits until the i-th update of all clients is due, and returns that time. No update begins after the end.
func (s schedule) await(ctx context.Context, i int) (due time.Time, ok bool) {
	now := time.Now()
	if s.rate == 0 {
		return now, now.Before(s.end)
	}
	due = s.start.Add(time.Duration(float64(i) * float64(time.Second) / s.rate))
	return due, now.Before(s.end) && due.Before(s.end) && bench.Sleep(ctx, due.Sub(now))
}

// runClient updates random keys of a client. It asks the nodes in turn, as etcd's client does. A latency counts from
// when the update was due.
func (g *guardedLoad) runClient(ctx context.Context, client int, s schedule, seed uint64) (latencies []time.Duration, err error) {
	random := rand.New(rand.NewPCG(seed, uint64(client)))
	for n := 0; ; n++ {
		due, ok := s.await(ctx, client+n*g.Clients)
		if !ok {
			return latencies, ctx.Err()
		}
		i := client + g.Clients*random.IntN(len(g.keys)/g.Clients)
		txn := kubernetes.GuardedPut(g.keys[i], kubernetes.Content(random.Uint64(), g.ValueBytes), g.revisions[i])
		answer, err := pb.NewKVClient(g.conns[(client+n)%len(g.conns)]).Txn(ctx, txn)
		if err != nil {
			return nil, err
		}
		if !answer.Succeeded {
			return nil, fmt.Errorf("the mod_revision of %q is not %d, with which its last update was answered", g.keys[i], g.revisions[i])
		}
		latencies = append(latencies, time.Since(due))
		g.revisions[i] = answer.Header.GetRevision()
		g.updates.Add(1)
	}
}
