package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// writeLoad is a closed loop of writes, spread evenly over all shards.
type writeLoad struct {
	name    string
	judged  bool // it must reach scaleOutGoal
	etcd    bool // Kubernetes' guarded updates through etcd's API; otherwise puts by the native client
	leased  bool // all keys share one lease, like Kubernetes' events
	watches int  // over all keys, each on another node
}

// A watch receives the events of all nodes through one. So "watched" does not grow with the nodes for long, and is not judged.
var writeLoads = []writeLoad{
	{name: "put", judged: true},
	{name: "update", judged: true, etcd: true},
	{name: "leased", judged: true, etcd: true, leased: true},
	{name: "watched", etcd: true, watches: 3},
}

func loadNames() (names []string) {
	for _, l := range writeLoads {
		names = append(names, l.name)
	}
	return names
}

const (
	keysPerClient = 2
	putBytes      = 256
	updateBytes   = 570 // a node's lease in Kubernetes
	// loadWarmup is about enough to create the keys, so that updates are measured.
	loadWarmup = 3 * time.Second
)

// runningLoad is a writeLoad on a cluster.
type runningLoad struct {
	writeLoad
	cluster        *testCluster
	processes      procfs.Procs       // of the nodes
	conns          []*grpc.ClientConn // to each node, for etcd's API
	lease          int64
	writes, events atomic.Uint64
	stopped        atomic.Bool
}

// measureLoad runs a load for the warmup and the window. A write that fails ends it with an error.
func (cluster *testCluster) measureLoad(ctx context.Context, kind writeLoad,
	limit *localcluster.CPULimit) (f loadFigures, err error) {
	l := &runningLoad{writeLoad: kind, cluster: cluster}
	defer l.close()
	if err := l.open(ctx); err != nil {
		return f, err
	}
	before, err := cluster.nodeReports(ctx)
	if err != nil {
		return f, err
	}
	if f, err = l.run(ctx, limit); err != nil {
		return f, err
	}
	after, err := cluster.nodeReports(ctx)
	if err != nil {
		return f, err
	}
	f.Load, f.Quota = l.name, nodeCores()
	f.addReports(before, after, l.writes.Load())
	return f, nil
}

func (l *runningLoad) run(ctx context.Context, limit *localcluster.CPULimit) (f loadFigures, err error) {
	group, ctx := errgroup.WithContext(ctx)
	watchCtx, stopWatches := context.WithCancel(ctx)
	defer stopWatches()
	for _, conn := range l.conns[len(l.conns)-min(l.watches, len(l.conns)):] {
		group.Go(func() error { return l.watch(watchCtx, conn) })
	}
	for i := range l.cluster.Scale.ScaleOut.Clients * len(l.cluster.endpoints) {
		group.Go(func() error { return l.runClient(ctx, i) })
	}
	group.Go(func() (err error) {
		defer stopWatches()
		defer l.stopped.Store(true)
		f, err = l.measureWindow(ctx, limit)
		return err
	})
	err = group.Wait()
	return f, err
}

func (l *runningLoad) measureWindow(ctx context.Context, limit *localcluster.CPULimit) (loadFigures, error) {
	var readings [2]reading
	for i, pause := range []time.Duration{loadWarmup, l.cluster.Scale.ScaleOut.Window} {
		if !bench.Sleep(ctx, pause) {
			return loadFigures{}, context.Cause(ctx)
		}
		var err error
		if readings[i], err = l.read(limit); err != nil {
			return loadFigures{}, err
		}
	}
	return figuresBetween(&readings[0], &readings[1])
}

func (l *runningLoad) open(ctx context.Context) error {
	for _, address := range l.cluster.endpoints {
		process, err := findNode(address)
		if err != nil {
			return fmt.Errorf("the node at %s: %w; this part needs Linux", address, err)
		}
		l.processes = append(l.processes, process)
	}
	if !l.etcd {
		return nil
	}
	for _, address := range l.cluster.endpoints {
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		l.conns = append(l.conns, conn)
	}
	if !l.leased {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	granted, err := etcdpb.NewLeaseClient(l.conns[0]).LeaseGrant(ctx, &etcdpb.LeaseGrantRequest{TTL: int64(time.Hour.Seconds())})
	l.lease = granted.GetID()
	return err
}

func (l *runningLoad) close() {
	for _, conn := range l.conns {
		_ = conn.Close() // all calls have ended
	}
}

// runClient writes keys of its own in turn, until the load is stopped. Its last write is answered before it returns, so
// the next load finds the cluster at rest.
func (l *runningLoad) runClient(ctx context.Context, number int) error {
	var keys [keysPerClient][]byte
	var revisions [keysPerClient]int64
	for i := range keys {
		keys[i] = fmt.Appendf(binary.BigEndian.AppendUint64(nil, rand.Uint64()), "%024d", number*keysPerClient+i)
	}
	value := make([]byte, updateBytes)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	for i := 0; !l.stopped.Load(); i = (i + 1) % keysPerClient {
		ctx, cancel := context.WithTimeout(ctx, operationTimeout)
		var err error
		if l.etcd {
			revisions[i], err = l.update(ctx, l.conns[number%len(l.conns)], keys[i], value, revisions[i])
		} else {
			_, err = l.cluster.client.Put(ctx, keys[i], value[:putBytes])
		}
		if cancel(); err != nil {
			return err
		}
		l.writes.Add(1)
	}
	return nil
}

// update puts a key on condition that it was last written at a revision, and returns the new one.
func (l *runningLoad) update(ctx context.Context, conn *grpc.ClientConn, key, value []byte, revision int64) (int64, error) {
	answer, err := etcdpb.NewKVClient(conn).Txn(ctx, &etcdpb.TxnRequest{
		Compare: []*etcdpb.Compare{{Key: key, Target: etcdpb.Compare_MOD, TargetUnion: &etcdpb.Compare_ModRevision{ModRevision: revision}}},
		Success: []*etcdpb.RequestOp{{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: key, Value: value, Lease: l.lease}}}},
		Failure: []*etcdpb.RequestOp{{Request: &etcdpb.RequestOp_RequestRange{RequestRange: &etcdpb.RangeRequest{Key: key}}}},
	})
	if err == nil && !answer.GetSucceeded() {
		err = fmt.Errorf("key %q is not at revision %d, although nobody else writes it", key, revision)
	}
	return answer.GetHeader().GetRevision(), err
}

// watch counts the events of all keys until ctx ends.
func (l *runningLoad) watch(ctx context.Context, conn *grpc.ClientConn) error {
	everything := &etcdpb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}
	stream, err := etcdpb.NewWatchClient(conn).Watch(ctx)
	if err == nil {
		err = stream.Send(&etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{CreateRequest: everything}})
	}
	for err == nil {
		var answer *etcdpb.WatchResponse
		if answer, err = stream.Recv(); answer.GetCanceled() {
			err = errors.New(answer.GetCancelReason())
		}
		l.events.Add(uint64(len(answer.GetEvents())))
	}
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("a watch has ended: %w", err)
}
