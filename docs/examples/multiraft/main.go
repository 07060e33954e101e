package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

const counters = 1000

// cluster is the nodes, and what their clients were told.
type cluster struct {
	nodes                 []*node
	acknowledged, unknown [counters]int // increments of each counter, by their outcome
	increments            atomic.Uint64 // acknowledged, of all counters
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, log.New(os.Stdout, "", 0)); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, out *log.Logger) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "multiraft")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c := &cluster{}
	for _, id := range nodeIDs {
		n, err := c.startNode(id, fmt.Sprintf("%s/node%d", dir, id))
		if err != nil {
			return err
		}
		defer n.stop()
		c.nodes = append(c.nodes, n)
	}
	if err := eachCounter(ctx, c.increment); err != nil { // waits for the first elections
		return err
	}
	out.Printf("Start:    %d counters. Each is a Raft group with a replica on all %d nodes.", counters, len(c.nodes))
	return cmp.Or(c.showBusy(ctx, out), c.showIdle(ctx, out), c.showFailover(ctx, out))
}

// showBusy increments all counters at once, ten times. With a log file for each group, every entry would cost a sync.
func (c *cluster) showBusy(ctx context.Context, out *log.Logger) error {
	before := c.totals()
	for range 10 {
		if err := eachCounter(ctx, c.increment); err != nil {
			return err
		}
	}
	after := c.totals()
	entries, syncs := after.entries-before.entries, (after.syncs-before.syncs)/uint64(len(c.nodes))
	out.Printf("Busy:     %d log entries took %d syncs per node: %d entries per sync.", entries, syncs, entries/syncs)
	out.Printf("          %d Raft messages shared %d frames.", after.sent-before.sent, after.frames-before.frames)
	return nil
}

// showIdle waits for a second in which all groups sleep. In plain Raft, each leader would go on sending heartbeats.
func (c *cluster) showIdle(ctx context.Context, out *log.Logger) error {
	for ctx.Err() == nil {
		before := c.totals()
		time.Sleep(time.Second)
		after := c.totals()
		if sent := after.sent - before.sent; sent == 0 && after.asleep == counters*uint64(len(c.nodes)) {
			out.Printf("Idle:     %d replicas sleep, and sent %d Raft messages in a second.", after.asleep, sent)
			out.Printf("          Liveness between the nodes took %d frames in all.", after.frames-before.frames)
			return nil
		}
	}
	return fmt.Errorf("the groups did not fall silent: %w", ctx.Err())
}

// showFailover stops the busiest node while all counters are being incremented, and then looks for lost increments.
func (c *cluster) showFailover(ctx context.Context, out *log.Logger) error {
	victim := slices.MaxFunc(c.nodes, func(a, b *node) int { return a.leaders() - b.leaders() })
	led := victim.leaders()
	stopAt, stopped := time.Now().Add(500*time.Millisecond), new(atomic.Bool)
	time.AfterFunc(time.Until(stopAt), func() {
		victim.stop()
		stopped.Store(true)
	})
	err := eachCounter(ctx, func(ctx context.Context, i int) (err error) {
		for !stopped.Load() && err == nil {
			err = c.increment(ctx, i)
		}
		return cmp.Or(err, c.increment(ctx, i)) // only a surviving node can serve this one
	})
	took := time.Since(stopAt).Round(time.Millisecond)
	if err := cmp.Or(err, eachCounter(ctx, c.check)); err != nil {
		return err
	}
	out.Printf("Failover: Node %d led %d groups, and stopped. After %v, all took writes again.", victim.id, led, took)
	out.Printf("          None of the %d acknowledged increments was lost.", c.increments.Load())
	return nil
}

// eachCounter runs one client for each counter, all at once.
func eachCounter(ctx context.Context, client func(ctx context.Context, i int) error) error {
	clients, ctx := errgroup.WithContext(ctx)
	for i := range counters {
		clients.Go(func() error { return client(ctx, i) })
	}
	return clients.Wait()
}

// increment returns when a quorum has an increment of counter i on disk, and the leader has applied it.
func (c *cluster) increment(ctx context.Context, i int) error {
	_, err := c.onLeader(ctx, i, func(g *raftgroup.Group, done chan error) error {
		report := func(_ raftgroup.Result, err error) { done <- err }
		return g.Propose(&raftgroup.Proposal{Body: []byte("+1"), Term: g.Status().Term, Done: report})
	})
	if err == nil {
		c.acknowledged[i]++
		c.increments.Add(1)
	}
	return err
}

// check compares counter i with what its client was told. It reads the leader's store once the group has confirmed
// that there is no newer leader, which makes the read linearizable.
func (c *cluster) check(ctx context.Context, i int) error {
	leader, err := c.onLeader(ctx, i, func(g *raftgroup.Group, done chan error) error { return g.Read(done) })
	if err != nil {
		return err
	}
	view := leader.engine.NewView()
	defer view.Close()
	value, _, _, err := view.Get(keyOf(i), shard.MaxRevision)
	if n, _ := strconv.Atoi(string(value)); err == nil && (n < c.acknowledged[i] || n > c.acknowledged[i]+c.unknown[i]) {
		return fmt.Errorf("counter %d is %q after %d acknowledged increments", i, value, c.acknowledged[i])
	}
	return err
}

// onLeader tries a request on whichever replica of counter i leads, until it succeeds. It returns that node.
func (c *cluster) onLeader(ctx context.Context, i int, try func(*raftgroup.Group, chan error) error) (*node, error) {
	for done := make(chan error, 1); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for _, n := range c.nodes {
			if g, _ := n.host.Group(shardOf(i)); !g.Status().Leading || try(g, done) != nil {
				continue
			}
			if err := <-done; err == nil {
				return n, nil
			} else if errors.Is(err, shard.ErrUndetermined) {
				c.unknown[i]++ // the leader has failed, and its successor may or may not have the entry
			}
		}
	}
	return nil, fmt.Errorf("counter %d: %w", i, ctx.Err())
}

// totals adds up the statistics of all nodes. sent counts the messages of Raft.
func (c *cluster) totals() (t struct{ entries, syncs, sent, frames, asleep uint64 }) {
	for _, n := range c.nodes {
		host := n.host.Stats()
		syncs, _ := n.engine.WALSyncs()
		t.entries, t.syncs = t.entries+host.Entries, t.syncs+syncs
		t.sent, t.frames = t.sent+host.Messages, t.frames+n.tcp.Stats().FramesSent
		t.asleep += uint64(host.Asleep)
	}
	return t
}

// leaders counts the groups that the node leads.
func (n *node) leaders() int {
	return len(slices.DeleteFunc(n.host.Groups(), func(g *raftgroup.Group) bool { return !g.Status().Leading }))
}
