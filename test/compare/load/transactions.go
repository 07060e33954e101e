package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
)

// Transactions is the workload of programs that use etcd as a transactional database. Task.Shape selects the
// operation. It runs in a closed loop, and needs the keys of FillAccounts. It uses etcd's API, except with a
// Task.NativeEndpoint.
const Transactions bench.Workload = "transactions"

// errWrongResult is wrapped by the error about a result that no correct store returns.
var errWrongResult = errors.New("wrong result")

func wrongResult(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errWrongResult, fmt.Sprintf(format, args...))
}

func (t *Task) measureTransactions(ctx context.Context) (*Result, error) {
	i := slices.IndexFunc(shapes, func(s shape) bool { return s.name == t.Shape })
	if i < 0 {
		return nil, fmt.Errorf("there is no shape %q", t.Shape)
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout+t.Warmup+t.Duration)
	defer cancel()
	members, err := connectToMembers(ctx, t.Endpoints)
	for _, member := range members {
		defer member.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("connecting: %w", err)
	}
	var native *client.Client
	if t.NativeEndpoint != "" {
		options := client.Options{Endpoints: []string{t.NativeEndpoint}, CertsDir: t.NativeCertsDir}
		if native, err = client.Open(ctx, options); err != nil {
			return nil, fmt.Errorf("connecting: %w", err)
		}
		defer native.Close()
	}
	clients := newShapeClients(t.Clients, members, native)
	defer forEachClient(ctx, clients, (*shapeClient).close)
	if err := forEachClient(ctx, clients, shapes[i].prepare); err != nil {
		return nil, fmt.Errorf("preparing: %w", err)
	}
	return t.measureShape(ctx, shapes[i], clients)
}

// measureShape warms up, measures, and checks the store. Errors count in all three.
func (t *Task) measureShape(ctx context.Context, s shape, clients []*shapeClient) (*Result, error) {
	var failed failures
	runClosedLoop(ctx, s, clients, t.Warmup, &failed)
	counters, countersErr := readCounters(t.Metrics)
	before, err := t.readCosts()
	if err := errors.Join(err, countersErr); err != nil {
		return nil, err
	}
	report, retries := runClosedLoop(ctx, s, clients, t.Duration, &failed)
	after, err := t.readCosts()
	grown, countersErr := readCountersSince(t.Metrics, counters)
	if err := errors.Join(err, countersErr); err != nil {
		return nil, err
	}
	if s.check != nil {
		failed.note(s.check(ctx, clients))
	}
	result := newResult(report, before, after)
	result.Errors, result.WrongResults, result.FirstErrors = failed.errors, failed.wrongResults, failed.first
	result.Counters, result.Retries = grown, retries
	return result, nil
}

// runClosedLoop begins operations for some time, and waits for the last ones.
func runClosedLoop(
	ctx context.Context, s shape, clients []*shapeClient, d time.Duration, failed *failures,
) (report *bench.Report, retries uint64) {
	ctx, cancel := context.WithTimeout(ctx, d+operationTimeout)
	defer cancel()
	began, latencies := time.Now(), make([][]time.Duration, len(clients))
	var running sync.WaitGroup
	for i, c := range clients {
		c.retries = 0
		running.Go(func() {
			for start := time.Now(); start.Sub(began) < d; start = time.Now() {
				if err := s.operate(c, ctx); err != nil {
					failed.note(err)
				} else {
					latencies[i] = append(latencies[i], time.Since(start))
				}
			}
		})
	}
	running.Wait()
	for _, c := range clients {
		retries += c.retries
	}
	return reportLatencies(slices.Concat(latencies...), time.Since(began)), retries
}

// forEachClient calls a function, unless it is nil, for all clients at once.
func forEachClient(ctx context.Context, clients []*shapeClient, call func(*shapeClient, context.Context) error) error {
	if call == nil {
		return nil
	}
	var group errgroup.Group
	for _, c := range clients {
		group.Go(func() error { return call(c, ctx) })
	}
	return group.Wait()
}

// failures counts the operations that have failed. It is safe for concurrent use.
type failures struct {
	mu                   sync.Mutex
	errors, wrongResults uint64
	first                []string // of each of the two kinds
}

// note ignores nil.
func (f *failures) note(err error) {
	if err == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	count := &f.errors
	if errors.Is(err, errWrongResult) {
		count = &f.wrongResults
	}
	*count++
	if *count == 1 {
		f.first = append(f.first, err.Error())
	}
}

// connectToMembers returns a client for each member. Its watches and leases use that member, and each of its other
// requests a random one. After an error, the caller still closes the clients.
func connectToMembers(ctx context.Context, endpoints []string) (members []*clientv3.Client, err error) {
	var conns []*grpc.ClientConn
	for _, endpoint := range endpoints {
		member, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
		if err != nil {
			return members, err
		}
		members, conns = append(members, member), append(conns, member.ActiveConnection())
		if _, err := member.Get(ctx, accountKey(0)); err != nil { // opens the connection
			return members, err
		}
	}
	for i, member := range members {
		member.KV = clientv3.NewKVFromKVClient(pb.NewKVClient(randomMember{conns[i], conns}), member)
	}
	return members, nil
}

// randomMember sends each request to a random member. etcd's client takes the members in turn, so a single client
// would send the commit of every operation with three requests to the same one of three members.
type randomMember struct {
	grpc.ClientConnInterface // for streams
	conns                    []*grpc.ClientConn
}

func (m randomMember) Invoke(ctx context.Context, method string, request, response any, o ...grpc.CallOption) error {
	return m.conns[rand.N(len(m.conns))].Invoke(ctx, method, request, response, o...)
}
