package main

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/bench"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

const (
	rowBytes    = 1 << 10 // of a key and its value
	rowsPerFill = 128     // of one transaction
	fillClients = 8
	absenceTime = 10 * time.Second
)

// largeStep is something that happens to a large shard.
type largeStep struct {
	name string
	run  func(*largeRun, context.Context) error
}

var largeSteps = []largeStep{
	{"fill", func(l *largeRun, ctx context.Context) error { return l.writeRows(ctx, l.rows()) }},
	{"restart", (*largeRun).restartInTurn},
	{"return", (*largeRun).returnByLog},
	{"check", (*largeRun).checkConsistency},
	{"count", (*largeRun).countRows},
	{"backup", (*largeRun).backUp},
	{"replace", (*largeRun).replaceLeader},
	{"return-late", (*largeRun).returnBySnapshot},
	{"split", (*largeRun).split},
	{"count-halves", (*largeRun).countRows},
}

func (l *largeRun) rows() uint64 { return l.bytes / rowBytes }

// putRow returns the write of a row, with a value that cannot be compressed.
func putRow(row uint64) client.BatchOp {
	key := fmt.Appendf(nil, "row/%012d", row)
	value := make([]byte, rowBytes-len(key))
	_, _ = cryptorand.Read(value) // it never fails
	return client.PutOp(key, value)
}

// commit writes rows in a transaction that crosses every possible boundary between them.
func (l *largeRun) commit(ctx context.Context, puts ...client.BatchOp) error {
	compares := []client.Compare{{Key: []byte("a"), If: client.IfAbsent()}, {Key: []byte("z"), If: client.IfAbsent()}}
	result, err := l.client.Batch(ctx, client.BatchRequest{Compares: compares, Then: puts})
	if err == nil && !result.Held {
		err = errors.New("a compare has failed that holds")
	}
	return err
}

func (l *largeRun) writeTwoRows(ctx context.Context) error {
	half := l.rows() / 2
	return l.commit(ctx, putRow(rand.N(half)), putRow(half+rand.N(half)))
}

// writeRows writes the first rows, as fast as the cluster takes them.
func (l *largeRun) writeRows(ctx context.Context, rows uint64) error {
	writers, ctx := errgroup.WithContext(ctx)
	var taken atomic.Uint64
	for range fillClients {
		writers.Go(func() error {
			for end := taken.Add(rowsPerFill); end-rowsPerFill < rows; end = taken.Add(rowsPerFill) {
				var puts []client.BatchOp
				for row := end - rowsPerFill; row < min(end, rows); row++ {
					puts = append(puts, putRow(row))
				}
				if err := l.commit(ctx, puts...); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return writers.Wait()
}

// leader returns the node that leads the large shard, and its ID.
func (l *largeRun) leader(ctx context.Context) (*localcluster.Node, uint64, error) {
	var members []localcluster.Member
	shards, err := l.userShards(ctx)
	if err = errors.Join(err, l.Command(ctx, &members, "node", "list")); err != nil {
		return nil, 0, err
	}
	for _, m := range members {
		if i := slices.Index(l.Endpoints(), m.Address); i >= 0 && m.ID == shards[0].Leader {
			return l.Nodes[i], m.ID, nil
		}
	}
	return nil, 0, errors.New("the shard has no leader")
}

func (l *largeRun) restartInTurn(ctx context.Context) error {
	for _, n := range l.Nodes {
		if err := errors.Join(n.Stop(syscall.SIGTERM), n.Start(l.Binary)); err != nil {
			return err
		}
		if err := l.AwaitHealthy(ctx); err != nil {
			return err
		}
	}
	return nil
}

// killLeaderDuring kills the leader's node, and starts it again after meanwhile. It returns the snapshot bytes that the
// node has received when the cluster is healthy.
func (l *largeRun) killLeaderDuring(ctx context.Context, meanwhile func() error) (snapshotBytes float64, err error) {
	n, _, err := l.leader(ctx)
	if err != nil {
		return 0, err
	}
	n.Kill()
	bench.Sleep(ctx, absenceTime)
	if err := errors.Join(meanwhile(), n.Start(l.Binary)); err != nil {
		return 0, err
	}
	if err := l.AwaitHealthy(ctx); err != nil {
		return 0, err
	}
	return l.counter(ctx, n, "snapshot_received_bytes_total")
}

// counter returns a counter of a node.
func (l *largeRun) counter(ctx context.Context, n *localcluster.Node, name string) (float64, error) {
	conn, err := grpc.NewClient(n.Address, grpc.WithTransportCredentials(l.credentials), grpc.WithNoProxy())
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	list, err := pb.NewClusterClient(conn).ListNodes(ctx, &pb.ListNodesRequest{})
	for _, info := range list.GetNodes() {
		if value, found := info.Counters[name]; found && info.Address == n.Address {
			return value, nil
		}
	}
	return 0, errors.Join(fmt.Errorf("the node at %s has not reported %s", n.Address, name), err)
}

func (l *largeRun) returnByLog(ctx context.Context) error {
	_, err := l.killLeaderDuring(ctx, func() error { return nil })
	return err
}

// returnBySnapshot overwrites more than the logs keep, which is a quarter of the shard, while a node is away.
func (l *largeRun) returnBySnapshot(ctx context.Context) error {
	received, err := l.killLeaderDuring(ctx, func() error { return l.writeRows(ctx, l.rows()/3) })
	if shards := received / float64(l.bytes); err == nil && (shards < 1 || shards >= 2) {
		err = fmt.Errorf("the node has received %.1f times the shard's size, instead of one snapshot", shards)
	}
	return err
}

// replaceLeader destroys the store of the leader's node, and lets a new node join at its address.
func (l *largeRun) replaceLeader(ctx context.Context) error {
	n, id, err := l.leader(ctx)
	if err != nil {
		return err
	}
	n.Kill()
	if err := errors.Join(os.RemoveAll(n.Store), n.Start(l.Binary, "--join", l.EndpointList())); err != nil {
		return err
	}
	if err := l.await(ctx, func(s zonedStatus) error {
		if len(s.Members) <= len(l.Nodes) {
			return errors.New("the new node has not joined")
		}
		return nil
	}); err != nil {
		return err
	}
	if err := l.Command(ctx, nil, "node", "decommission", fmt.Sprint(id)); err != nil {
		return err
	}
	return l.AwaitHealthy(ctx)
}

// checkConsistency relies on the exit code, which is 0 only if all replicas have equal digests.
func (l *largeRun) checkConsistency(ctx context.Context) error {
	return l.Command(ctx, nil, "debug", "check", "--all")
}

func (l *largeRun) countRows(ctx context.Context) error {
	count, err := l.client.Count(ctx, nil, nil, 0)
	if err == nil && uint64(count) != l.rows() {
		err = fmt.Errorf("%d keys are counted instead of %d", count, l.rows())
	}
	return err
}

func (l *largeRun) backUp(ctx context.Context) error {
	dir := filepath.Join(l.Dir, "backup")
	defer os.RemoveAll(dir)
	if err := l.Command(ctx, nil, "backup", "run", "--once", "--to", dir); err != nil {
		return err
	}
	return l.Command(ctx, nil, "backup", "verify", "--from", dir)
}

// split lowers split.size until the shard exceeds its limit. The halves must then be neither split nor merged.
func (l *largeRun) split(ctx context.Context) error {
	for _, setting := range [][2]string{{"merge.after", "1s"}, {"split.size", fmt.Sprint(l.bytes / 36)}} {
		if err := l.Command(ctx, nil, "settings", "set", setting[0], setting[1]); err != nil {
			return err
		}
	}
	for {
		shards, err := l.userShards(ctx)
		if err != nil || len(shards) > 1 {
			l.shards = 2
			return err
		}
		bench.Sleep(ctx, pollInterval)
	}
}
