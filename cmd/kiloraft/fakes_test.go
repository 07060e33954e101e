package main

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/shard"
)

// fakeNodeVariable makes the test binary behave like kiloraft with fake nodes. The demo starts
// its own executable, which is the test binary here.
const fakeNodeVariable = "FAKE_NODES"

func TestMain(m *testing.M) {
	if os.Getenv(fakeNodeVariable) != "" && len(os.Args) > 1 && (os.Args[1] == "start" || os.Args[1] == "demo") {
		a := newApp(os.Stdin, os.Stdout, os.Stderr, os.LookupEnv)
		a.runServer = runFakeNode
		os.Exit(a.run(context.Background(), os.Args[1:]))
	}
	goleak.VerifyTestMain(m)
}

// runFakeNode serves the status of a node. Nodes find each other by files beside their stores.
func runFakeNode(ctx context.Context, c server.Config) error {
	if os.Getenv(fakeNodeVariable) == "broken" && len(c.Join) > 0 {
		return &shard.InvalidError{Field: "store", Reason: "is broken on purpose"}
	}
	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return err
	}
	dir := filepath.Dir(c.Store)
	if err := os.WriteFile(filepath.Join(dir, "live-"+c.Listen), nil, 0o600); err != nil {
		return err
	}
	l, options, err := withCerts(c, l)
	if err != nil {
		return err
	}
	s := grpc.NewServer(options...)
	var shards atomic.Uint64
	fake := &fakeCluster{init: func(q *kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error) {
		shards.Store(uint64(q.GetShards()) + 1)
		return &kiloraftpb.InitResponse{}, nil
	}}
	fake.status = func() (*kiloraftpb.StatusResponse, error) {
		if shards.Load() == 0 {
			return nil, &shard.NoClusterError{WaitsFor: "init"}
		}
		live, err := filepath.Glob(filepath.Join(dir, "live-*"))
		r := &kiloraftpb.StatusResponse{Nodes: uint64(len(live)), NodesLive: uint64(len(live)), Shards: shards.Load()}
		for i, name := range live {
			_, address, _ := strings.Cut(filepath.Base(name), "-")
			r.NodeInfos = append(r.NodeInfos, &kiloraftpb.NodeInfo{Id: uint64(i + 1), Address: address, Live: true, Leaders: uint64(i % 2)})
		}
		return r, err
	}
	kiloraftpb.RegisterClusterServer(s, fake)
	kiloraftpb.RegisterAdminServer(s, fake)
	return s.Serve(l)
}

// withCerts adds TLS to a listener if the configuration has certificates.
func withCerts(c server.Config, l net.Listener) (net.Listener, []grpc.ServerOption, error) {
	if c.CertsDir == "" {
		return l, api.ServerOptions(), nil
	}
	log := slog.New(slog.DiscardHandler)
	source, err := certs.OpenNode(c.CertsDir, "127.0.0.1", log)
	if err != nil {
		return nil, nil, err
	}
	return source.ListenGRPC(l, nil, log), append(api.ServerOptions(), grpc.Creds(certs.ServerCredentials())), nil
}

// fakeCluster serves Cluster and Admin. A call panics if its function is nil.
type fakeCluster struct {
	kiloraftpb.UnimplementedClusterServer
	kiloraftpb.UnimplementedAdminServer
	node         uint64 // in the answer to Info
	init         func(*kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error)
	status       func() (*kiloraftpb.StatusResponse, error)
	listNodes    func() (*kiloraftpb.ListNodesResponse, error)
	listShards   func(*kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error)
	transfer     func(*kiloraftpb.TransferLeaderRequest) (*kiloraftpb.TransferLeaderResponse, error)
	settings     func() (*kiloraftpb.ListSettingsResponse, error)
	setSetting   func(*kiloraftpb.SetSettingRequest) (*kiloraftpb.SetSettingResponse, error)
	inspectKey   func(*kiloraftpb.InspectKeyRequest) (*kiloraftpb.InspectKeyResponse, error)
	change       func(*kiloraftpb.ChangeReplicasRequest) (*kiloraftpb.OperationResponse, error)
	scatter      func(*kiloraftpb.ScatterShardsRequest) (*kiloraftpb.ScatterShardsResponse, error)
	drain        func(*kiloraftpb.DrainNodeRequest) (*kiloraftpb.OperationResponse, error)
	decommission func(*kiloraftpb.DecommissionNodeRequest) (*kiloraftpb.OperationResponse, error)
	cancel       func(*kiloraftpb.CancelOperationRequest) (*kiloraftpb.OperationResponse, error)
	operations   func(*kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error)
	explain      func(*kiloraftpb.ExplainPlacementRequest) (*kiloraftpb.ExplainPlacementResponse, error)
	checkShard   func(*kiloraftpb.CheckShardRequest) (*kiloraftpb.CheckShardResponse, error)
	finalize     func(*kiloraftpb.FinalizeUpgradeRequest) (*kiloraftpb.FinalizeUpgradeResponse, error)
}

func (f *fakeCluster) Info(context.Context, *kiloraftpb.InfoRequest) (*kiloraftpb.InfoResponse, error) {
	return &kiloraftpb.InfoResponse{ClusterId: bytes.Repeat([]byte{1}, 16), NodeId: f.node}, nil
}

func (f *fakeCluster) Init(_ context.Context, q *kiloraftpb.InitRequest) (*kiloraftpb.InitResponse, error) {
	r, err := f.init(q)
	return r, api.Status(err)
}

func (f *fakeCluster) ScatterShards(_ context.Context, q *kiloraftpb.ScatterShardsRequest) (*kiloraftpb.ScatterShardsResponse, error) {
	r, err := f.scatter(q)
	return r, api.Status(err)
}

func (f *fakeCluster) ChangeReplicas(_ context.Context, q *kiloraftpb.ChangeReplicasRequest) (*kiloraftpb.OperationResponse, error) {
	r, err := f.change(q)
	return r, api.Status(err)
}

func (f *fakeCluster) DrainNode(_ context.Context, q *kiloraftpb.DrainNodeRequest) (*kiloraftpb.OperationResponse, error) {
	r, err := f.drain(q)
	return r, api.Status(err)
}

func (f *fakeCluster) DecommissionNode(_ context.Context, q *kiloraftpb.DecommissionNodeRequest) (*kiloraftpb.OperationResponse, error) {
	r, err := f.decommission(q)
	return r, api.Status(err)
}

func (f *fakeCluster) CancelOperation(_ context.Context, q *kiloraftpb.CancelOperationRequest) (*kiloraftpb.OperationResponse, error) {
	r, err := f.cancel(q)
	return r, api.Status(err)
}

func (f *fakeCluster) ListOperations(_ context.Context, q *kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error) {
	r, err := f.operations(q)
	return r, api.Status(err)
}

func (f *fakeCluster) ExplainPlacement(_ context.Context, q *kiloraftpb.ExplainPlacementRequest) (*kiloraftpb.ExplainPlacementResponse, error) {
	r, err := f.explain(q)
	return r, api.Status(err)
}

func (f *fakeCluster) CheckShard(_ context.Context, q *kiloraftpb.CheckShardRequest) (*kiloraftpb.CheckShardResponse, error) {
	r, err := f.checkShard(q)
	return r, api.Status(err)
}

func (f *fakeCluster) Status(_ context.Context, q *kiloraftpb.StatusRequest) (*kiloraftpb.StatusResponse, error) {
	r, err := f.status()
	if q.Shards && err == nil {
		var list *kiloraftpb.ListShardsResponse
		list, err = f.listShards(&kiloraftpb.ListShardsRequest{})
		r.ShardInfos = list.GetShards()
	}
	return r, api.Status(err)
}

func (f *fakeCluster) ListNodes(context.Context, *kiloraftpb.ListNodesRequest) (*kiloraftpb.ListNodesResponse, error) {
	r, err := f.listNodes()
	return r, api.Status(err)
}

func (f *fakeCluster) ListShards(_ context.Context, q *kiloraftpb.ListShardsRequest) (*kiloraftpb.ListShardsResponse, error) {
	r, err := f.listShards(q)
	return r, api.Status(err)
}

func (f *fakeCluster) TransferLeader(_ context.Context, q *kiloraftpb.TransferLeaderRequest) (*kiloraftpb.TransferLeaderResponse, error) {
	r, err := f.transfer(q)
	return r, api.Status(err)
}

func (f *fakeCluster) ListSettings(context.Context, *kiloraftpb.ListSettingsRequest) (*kiloraftpb.ListSettingsResponse, error) {
	if f.settings == nil { // commands that move something ask whether it will stay
		return &kiloraftpb.ListSettingsResponse{}, nil
	}
	r, err := f.settings()
	return r, api.Status(err)
}

func (f *fakeCluster) SetSetting(_ context.Context, q *kiloraftpb.SetSettingRequest) (*kiloraftpb.SetSettingResponse, error) {
	r, err := f.setSetting(q)
	return r, api.Status(err)
}

func (f *fakeCluster) InspectKey(_ context.Context, q *kiloraftpb.InspectKeyRequest) (*kiloraftpb.InspectKeyResponse, error) {
	r, err := f.inspectKey(q)
	return r, api.Status(err)
}

// serveFake serves f on a loopback port until the test ends.
func serveFake(t *testing.T, f *fakeCluster) (address string) {
	t.Helper()
	return serveFakeWith(t, server.Config{}, f)
}

// serveFakeWith is serveFake with the certificates of a configuration.
func serveFakeWith(t *testing.T, c server.Config, f *fakeCluster) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l, options, err := withCerts(c, l)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(options...)
	kiloraftpb.RegisterClusterServer(s, f)
	kiloraftpb.RegisterAdminServer(s, f)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(l)
	}()
	t.Cleanup(func() {
		s.Stop()
		<-done
	})
	return l.Addr().String()
}

// fakeClient is a cluster in memory. It keeps the state at every revision.
type fakeClient struct {
	leaseClient // nil: package e2e tests the commands about leases

	mu       sync.Mutex
	values   map[string]client.KeyValue
	history  []map[string]client.KeyValue // state by revision
	revision shard.Revision
	err      error // of every operation
	closed   bool
	// anyReplicaReads counts the reads that allowed any replica to answer.
	anyReplicaReads int
	// stopAfter is the number of keys after which a delete-range fails with err.
	stopAfter int
	// pause is the time between two rows of a scan, or two pieces of a delete-range.
	pause time.Duration
}

func newFakeClient() *fakeClient {
	return &fakeClient{values: map[string]client.KeyValue{}, history: []map[string]client.KeyValue{{}}}
}

// recordState adds the state after a write to the history, and returns its revision. The caller
// holds mu.
func (s *fakeClient) recordState() shard.Revision {
	s.revision++
	s.history = append(s.history, maps.Clone(s.values))
	return s.revision
}

// at returns the state at a revision; 0 is the latest. The caller holds mu.
func (s *fakeClient) at(r shard.Revision) (map[string]client.KeyValue, error) {
	switch {
	case s.err != nil:
		return nil, s.err
	case r == 0:
		return s.values, nil
	case r > s.revision:
		return nil, shard.ErrFutureRevision
	}
	return s.history[r], nil
}

func (s *fakeClient) Get(ctx context.Context, key []byte, _ ...client.CallOption) (client.KeyValue, error) {
	return s.getAt(ctx, key, 0, false)
}

func (s *fakeClient) getAt(_ context.Context, key []byte, r shard.Revision, anyReplica bool) (client.KeyValue, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if anyReplica {
		s.anyReplicaReads++
	}
	values, err := s.at(r)
	if err != nil {
		return client.KeyValue{}, &client.OpError{Op: "get", Key: key, Err: err}
	}
	kv, ok := values[string(key)]
	if !ok {
		return client.KeyValue{}, &client.OpError{Op: "get", Key: key, Err: client.ErrNotFound}
	}
	return kv, nil
}

func (s *fakeClient) Put(_ context.Context, key, value []byte, _ ...client.CallOption) (shard.Revision, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.put(key, value)
}

func (s *fakeClient) put(key, value []byte) (shard.Revision, error) {
	if s.err != nil {
		return 0, s.err
	}
	s.values[string(key)] = client.KeyValue{Key: bytes.Clone(key), Value: bytes.Clone(value), Revision: s.revision + 1}
	return s.recordState(), nil
}

func (s *fakeClient) Delete(_ context.Context, key []byte, _ ...client.CallOption) (shard.Revision, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.values, string(key))
	return s.recordState(), s.err
}

// CompareAndSwap compares the condition with those that hold now: a Condition has no accessors.
func (s *fakeClient) CompareAndSwap(_ context.Context, key []byte, condition client.Condition, value []byte, _ ...client.CallOption) (client.SwapResult, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	current, present := s.values[string(key)]
	holding := []client.Condition{client.IfAbsent()}
	if present {
		holding = []client.Condition{client.IfValue(current.Value), client.IfRevision(current.Revision)}
	}
	if s.err == nil && !slices.ContainsFunc(holding, func(c client.Condition) bool { return reflect.DeepEqual(c, condition) }) {
		return client.SwapResult{Current: current}, nil
	}
	r, err := s.put(key, value)
	return client.SwapResult{Swapped: err == nil, Revision: r}, err
}

// deleteRange deletes two keys at a time.
func (s *fakeClient) deleteRange(ctx context.Context, start, end []byte, progress func(client.DeleteRangeResult)) (done client.DeleteRangeResult, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil && s.stopAfter == 0 {
		return done, s.err
	}
	var keys []string
	for k := range s.values {
		if k >= string(start) && (len(end) == 0 || k < string(end)) {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	for piece := range slices.Chunk(keys, 2) {
		time.Sleep(s.pause)
		if ctx.Err() != nil {
			return done, ctx.Err()
		}
		if s.err != nil && int(done.Deleted) >= s.stopAfter {
			done.Next = []byte(piece[0])
			return done, &client.OpError{Op: "delete range", Key: start, Err: s.err}
		}
		for _, k := range piece {
			delete(s.values, k)
			done.Deleted++
		}
		done.Revision = s.recordState()
		progress(done)
	}
	return done, nil
}

// Batch carries out a batch of puts.
func (s *fakeClient) Batch(_ context.Context, b client.BatchRequest, _ ...client.CallOption) (client.BatchResult, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, put := range b.Then {
		if _, err := s.put(put.Key, put.Value); err != nil {
			return client.BatchResult{}, err
		}
	}
	return client.BatchResult{Held: true, Revision: s.revision}, nil
}

func (s *fakeClient) MultiPut(ctx context.Context, pairs []client.KeyValue, _ ...client.CallOption) ([]shard.Revision, []error) {
	revisions, errs := make([]shard.Revision, len(pairs)), make([]error, len(pairs))
	for i, p := range pairs {
		revisions[i], errs[i] = s.Put(ctx, p.Key, p.Value)
	}
	return revisions, errs
}

func (s *fakeClient) Scan(ctx context.Context, o client.ScanOptions) iter.Seq2[client.KeyValue, error] {
	s.mu.Lock()
	if o.AnyReplica {
		s.anyReplicaReads++
	}
	var rows []client.KeyValue
	values, err := s.at(o.Revision)
	for _, kv := range values {
		if bytes.Compare(kv.Key, o.Start) >= 0 && (len(o.End) == 0 || bytes.Compare(kv.Key, o.End) < 0) {
			rows = append(rows, kv)
		}
	}
	s.mu.Unlock()
	slices.SortFunc(rows, func(a, b client.KeyValue) int {
		if o.Reverse {
			a, b = b, a
		}
		return cmp.Compare(string(a.Key), string(b.Key))
	})
	return func(yield func(client.KeyValue, error) bool) {
		for i, kv := range rows {
			time.Sleep(s.pause)
			if ctx.Err() != nil {
				yield(client.KeyValue{}, ctx.Err())
				return
			}
			if o.Limit > 0 && i >= o.Limit || !yield(kv, nil) {
				return
			}
		}
		if err != nil {
			yield(client.KeyValue{}, err)
		}
	}
}

func (s *fakeClient) Close() error { s.closed = true; return nil }

// result is the outcome of a command.
type result struct {
	code           int
	stdout, stderr string
}

// command runs command lines in this process.
type command struct {
	env   map[string]string
	stdin string
	// terminal makes stdin, stdout and stderr a terminal.
	terminal bool
	client   *fakeClient
	// cluster, if it is not nil, is used with the client library in place of client.
	cluster *routertest.Cluster
	start   func(context.Context, server.Config) error
}

func (c command) run(t *testing.T, args ...string) result {
	t.Helper()
	return c.runContext(t, context.Background(), args...)
}

func (c command) runContext(t *testing.T, ctx context.Context, args ...string) result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	a := newApp(strings.NewReader(c.stdin), &stdout, &stderr, func(name string) (string, bool) {
		if name == "GOGC" || name == "GOMEMLIMIT" {
			return "off", true // keep the garbage collector of the test
		}
		v, ok := c.env[name]
		return v, ok
	})
	a.isTerminal = func(any) bool { return c.terminal }
	a.memoryLimit = func() int64 { return 0 }
	a.openClient = func(ctx context.Context, _ target, timeout time.Duration) (kvClient, error) {
		if c.cluster != nil {
			library, err := client.Open(ctx, client.Options{Endpoints: []string{c.cluster.AddressOf(1)}, Dialer: &routertest.Direct{Cluster: c.cluster}, Timeout: timeout})
			return libraryClient{library}, err
		}
		if c.client == nil {
			t.Error("a client was opened")
			return nil, context.Canceled
		}
		return c.client, nil
	}
	a.runServer = func(ctx context.Context, config server.Config) error {
		if c.start == nil {
			t.Error("a server was started")
			return nil
		}
		return c.start(ctx, config)
	}
	code := a.run(ctx, args)
	return result{code, stdout.String(), stderr.String()}
}

// Watch fails: package e2e tests watches.
func (*fakeClient) Watch(context.Context, client.WatchOptions) (*client.Watcher, error) {
	return nil, client.ErrClosed
}
