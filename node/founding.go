package node

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	// foundingPoll is the time between two looks at a new cluster. After foundingPatience it is a second, and the node
	// also asks after the founder.
	foundingPoll     = 50 * time.Millisecond
	foundingPatience = 5 * time.Second

	waitsForVoters = "the other initial nodes to receive their replicas; a new cluster serves no requests until then"
	founderLost    = "node 1, which lost its store while bootstrapping the cluster. If this persists and no node " +
		"was ever ready, no write was acknowledged: stop all nodes, empty their stores, and restart them"
)

// Founding keeps a node from serving while its cluster is being founded from a list of addresses.
//
// Such a cluster begins with one replica of each shard, on its founder. But who starts three nodes expects the
// first acknowledged write to survive the loss of any one.
//
// Invariant: no node serves a client until every shard has had the voters that the list promises. The founder's first
// batch has a record of the meta shard with that number, and a flag in its store. A node that joins through a flagged
// node gets the flag with its identity. Any flagged node removes the record once the directory shows the voters. A
// node removes its flag, and then serves, once the record is gone. So a later start needs no read.
//
// Its methods are safe for concurrent use.
type Founding struct {
	cfg     *Config
	catalog *catalog.Catalog
	queue   env.Queue
	after   func(time.Duration, func())
	started time.Duration

	waitsFor atomic.Pointer[string] // nil: the node serves
	ended    chan struct{}
}

func newFounding(n *Node) (*Founding, error) {
	f := &Founding{cfg: &n.cfg, catalog: n.maintenance.catalog, queue: n.queue, after: n.after, started: n.started}
	f.ended = make(chan struct{})
	flagged, err := n.cfg.Engine.Founding()
	if flagged {
		f.waitsFor.Store(new(waitsForVoters))
	} else {
		close(f.ended)
	}
	return f, err
}

// Err returns nil if the node may serve clients, and otherwise a shard.NoClusterError.
func (f *Founding) Err() error {
	if reason := f.waitsFor.Load(); reason != nil {
		return &shard.NoClusterError{WaitsFor: *reason}
	}
	return nil
}

// Ended returns a channel that is closed once Err returns nil.
func (f *Founding) Ended() <-chan struct{} { return f.ended }

func (f *Founding) start() {
	if f.Err() != nil {
		f.queue.Submit(f.check)
		f.after(foundingPatience, f.askFounder)
	}
}

// check ends the wait if the cluster is replicated, and otherwise runs again later.
func (f *Founding) check() {
	f.catalog.InitialVoters(func(voters int, err error) {
		switch {
		case err != nil:
			f.checkLater()
		case voters == 0:
			f.end(nil)
		default:
			f.checkVoters(voters)
		}
	})
}

func (f *Founding) checkVoters(voters int) {
	f.catalog.ListDirectory(func(rows []catalog.DirectoryRow, err error) {
		lacksVoters := func(row catalog.DirectoryRow) bool { return !hasVoters(&row.Descriptor, voters) }
		if err != nil || slices.ContainsFunc(rows, lacksVoters) {
			f.checkLater()
			return
		}
		f.catalog.EndInitialVoters(f.end)
	})
}

// hasVoters reports whether a shard has that many voters. A joint configuration needs them in both halves. It must count,
// because a wide cluster that rebalances may have one in some shard at every moment.
func hasVoters(d *shard.Descriptor, voters int) bool {
	count := map[shard.Role]int{}
	for _, r := range d.Replicas {
		count[r.Role]++
	}
	return count[shard.Voter]+min(count[shard.Incoming], count[shard.Outgoing]) >= voters
}

func (f *Founding) checkLater() {
	if f.cfg.Env.Now() < f.started+foundingPatience {
		f.after(foundingPoll, f.check)
		return
	}
	f.after(time.Second, f.check)
}

// end lets the node serve, unless the removal of the record has failed.
func (f *Founding) end(err error) {
	if err == nil {
		b := f.cfg.Engine.NewBatch()
		b.DeleteFounding()
		err = f.cfg.Engine.CommitSync(b, 0, func() { f.queue.Submit(f.open) })
	}
	if err != nil {
		f.checkLater()
	}
}

func (f *Founding) open() {
	f.waitsFor.Store(nil)
	close(f.ended)
	f.cfg.Logger.Info("the new cluster is replicated; accepting client requests")
}

// askFounder logs why the node still waits. If the founder's address leads to another store, the shards whose majority
// needed the founder never recover. The node does not empty its own store then: it may only be cut off from a cluster
// that serves.
func (f *Founding) askFounder() {
	f.cfg.Peers.Introduce(f.cfg.Addresses.Lookup(join.FirstNode), join.IntroduceTimeout, func(said join.Introduction, err error) {
		f.queue.Submit(func() {
			if f.Err() == nil {
				return
			}
			reason, level := waitsForVoters, slog.LevelInfo
			if err == nil && (said.Cluster != f.cfg.Identity.Cluster || said.Node != join.FirstNode) {
				reason, level = founderLost, slog.LevelError
			}
			f.waitsFor.Store(&reason)
			f.cfg.Logger.Log(context.Background(), level, "not accepting client requests yet", "waits_for", reason)
			f.after(foundingPatience, f.askFounder)
		})
	})
}
