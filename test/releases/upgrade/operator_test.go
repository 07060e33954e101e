//go:build releases

package upgrade

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// operator splits shards and moves replicas while nodes restart. Its commands may fail when their node stops.
type operator struct {
	cluster                   *cluster
	clients                   []loadConfig
	rnd                       *rand.Rand
	splits, moves             atomic.Int64 // that have succeeded
	splitsBefore, movesBefore atomic.Int64 // the last progress
	acting                    sync.Mutex
	stop                      func()
}

const (
	operatorPause = 500 * time.Millisecond
	// splitsPerStage bounds the shards of a run. Otherwise a slow machine would get more of them, and be slower still.
	splitsPerStage = 2
	// operatorTimeout bounds a command that waits for a node which has stopped. The cluster completes its work.
	operatorTimeout = "5s"
)

func (c *cluster) startOperator(clients []loadConfig) *operator {
	o := &operator{cluster: c, clients: clients, rnd: rand.New(rand.NewPCG(1, 0))}
	stopped := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-stopped:
				return
			case <-time.After(operatorPause):
			}
			o.acting.Lock()
			o.split()
			o.move()
			o.acting.Unlock()
		}
	})
	o.stop = sync.OnceFunc(func() {
		close(stopped)
		running.Wait()
	})
	c.T.Cleanup(o.stop)
	return o
}

func (o *operator) split() {
	if o.splits.Load()-o.splitsBefore.Load() >= splitsPerStage {
		return
	}
	key := o.clients[o.rnd.IntN(len(o.clients))].splitKey(o.rnd.IntN(100))
	if o.cluster.Run("shard", "split", "--at", fmt.Sprint(key, "/", o.rnd.IntN(1000)), "--timeout", operatorTimeout).Code == 0 {
		o.splits.Add(1)
	}
}

// move moves a random replica, also of the meta shard, to a node without one.
func (o *operator) move() {
	var shards []struct {
		ID       uint64
		Replicas []struct{ Node int }
	}
	if o.cluster.Run("shard", "list", "-o", "json", "--timeout", operatorTimeout).Decode(&shards) != nil || len(shards) == 0 {
		return
	}
	s := shards[o.rnd.IntN(len(shards))]
	source := s.Replicas[o.rnd.IntN(len(s.Replicas))].Node
	for target := 1; target <= len(o.cluster.Nodes); target++ {
		if slices.Contains(s.Replicas, struct{ Node int }{target}) {
			continue
		}
		if o.cluster.Run("shard", "move", fmt.Sprint(s.ID), "--from", fmt.Sprint(source), "--to", fmt.Sprint(target), "--timeout", operatorTimeout).Code == 0 {
			o.moves.Add(1)
		}
		return
	}
}

// progress returns when a split and a move have succeeded since it last returned. It ends a stage.
func (o *operator) progress() {
	o.cluster.T.Helper()
	releasetest.Eventually(o.cluster.T, func() error {
		if o.splits.Load() == o.splitsBefore.Load() || o.moves.Load() == o.movesBefore.Load() {
			return errors.New("no split or no move succeeds")
		}
		return nil
	})
	o.splitsBefore.Store(o.splits.Load())
	o.movesBefore.Store(o.moves.Load())
}

// paused calls f between two actions.
func (o *operator) paused(f func()) {
	o.acting.Lock()
	defer o.acting.Unlock()
	f()
}
