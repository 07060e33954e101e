package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/etcd/cli"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

const (
	movesPerKill = 5
	// downTime is longer than an election timeout, so other nodes take over.
	downTime  = 3 * time.Second
	metaShard = 1
)

// nemesis splits, moves and merges the shards that the tests are writing to, and kills their leaders.
//
// It never kills a gateway: the tests do not repeat a request whose connection broke, and would fail with etcd, too. The
// meta shard's leader stays on a gateway, because a new one skips revisions and the tests count them. `make chaos` kills both.
type nemesis struct {
	*cluster
	log    io.Writer
	client *clientv3.Client

	splits, moves, merges, kills int // completed while the tests ran
}

func (n *nemesis) String() string {
	return fmt.Sprintf("splits=%d moves=%d merges=%d kills=%d", n.splits, n.moves, n.merges, n.kills)
}

// during injects faults while tests runs. It returns an error unless each kind of fault has happened.
func (n *nemesis) during(ctx context.Context, tests func() error) (err error) {
	if err := n.runCLI(ctx, nil, "placement", "pause"); err != nil {
		return err
	}
	meta, err := n.shard(ctx, metaShard)
	if err != nil {
		return err
	}
	if err := n.runCLI(ctx, nil, "shard", "transfer-leader", metaShard, "--to", slices.Min(meta.Nodes())); err != nil {
		return err
	}
	if n.client, err = clientv3.New(clientv3.Config{Endpoints: n.endpoints(), Logger: zap.NewNop()}); err != nil {
		return err
	}
	defer n.client.Close()
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		ended <- tests()
	}()
	for err == nil {
		err = n.round(ctx)
	}
	if ctx.Err() != nil {
		err = nil // the end of the tests has interrupted the round
	}
	if min(n.splits, n.moves, n.merges, n.kills) == 0 {
		err = errors.Join(err, fmt.Errorf("a kind of fault has never happened: %v", n))
	}
	return errors.Join(err, <-ended)
}

func (n *nemesis) round(ctx context.Context) error {
	for i := range movesPerKill {
		key := n.nextWrittenKey(ctx)
		if err := n.split(ctx, key); err != nil {
			return err
		}
		if err := n.move(ctx, key); err != nil {
			return err
		}
		if i%2 == 1 { // some borders stay
			continue
		}
		if err := n.merge(ctx, n.nextWrittenKey(ctx)); err != nil {
			return err
		}
	}
	return n.killLeader(ctx, n.nextWrittenKey(ctx))
}

// nextWrittenKey waits for a put. It returns "" when ctx ends.
func (n *nemesis) nextWrittenKey(ctx context.Context) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for ctx.Err() == nil { // a test's compaction may end the watch
		for res := range n.client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithFilterDelete()) {
			if len(res.Events) > 0 {
				return shard.FormatUserKey(res.Events[0].Kv.Key)
			}
		}
	}
	return ""
}

func (n *nemesis) split(ctx context.Context, key string) error {
	s, err := n.shard(ctx, "--key="+key)
	if err != nil || s.Start == key {
		return err
	}
	if err := n.runCLI(ctx, nil, "shard", "split", "--at", key); err != nil {
		return err
	}
	n.splits++
	fmt.Fprintf(n.log, "nemesis: split shard %d at %s\n", s.ID, key)
	return nil
}

// move moves a random replica of a key's shard to the node that has none.
func (n *nemesis) move(ctx context.Context, key string) error {
	s, err := n.shard(ctx, "--key="+key)
	if err != nil {
		return err
	}
	source, target := s.Replicas[rand.IntN(len(s.Replicas))].Node, uint64(1)
	for slices.Contains(s.Nodes(), target) {
		target++
	}
	if err := n.runCLI(ctx, nil, "shard", "move", s.ID, "--from", source, "--to", target); err != nil {
		return err
	}
	n.moves++
	fmt.Fprintf(n.log, "nemesis: moved shard %d from node %d to %d\n", s.ID, source, target)
	return nil
}

// merge lets the left neighbour absorb a key's shard. Often their replicas have to move together first.
func (n *nemesis) merge(ctx context.Context, key string) error {
	s, err := n.shard(ctx, "--key="+key)
	if err != nil || s.Start == "" {
		return err
	}
	if err := n.runCLI(ctx, nil, "shard", "merge", "--at", s.Start); err != nil {
		return err
	}
	n.merges++
	fmt.Fprintf(n.log, "nemesis: merged shard %d into its left neighbour\n", s.ID)
	return nil
}

// killLeader makes a node that is no gateway the leader of a key's shard, kills it, and starts it again.
func (n *nemesis) killLeader(ctx context.Context, key string) error {
	s, err := n.shard(ctx, "--key="+key)
	if err != nil {
		return err
	}
	id := slices.Max(s.Nodes())
	victim := n.Nodes[id-1]
	if err := n.runCLI(ctx, nil, "shard", "transfer-leader", s.ID, "--to", id); err != nil {
		return err
	}
	if err := victim.ExitError(); err != nil {
		return err
	}
	victim.Kill()
	n.kills++
	fmt.Fprintf(n.log, "nemesis: killed node %d, the leader of shard %d\n", id, s.ID)
	time.Sleep(downTime)
	if err := victim.Start(n.Binary); err != nil {
		return err
	}
	return cli.Run(ctx, victim.Address, nil, "status", "--wait")
}

func (n *nemesis) shard(ctx context.Context, selector any) (s localcluster.Shard, err error) {
	err = n.runCLI(ctx, &s, "shard", "show", selector)
	return s, err
}
