package sim

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// TestNodesStopInOrder stops one node after the other as SIGTERM does, under load. Leaders are
// handed over: no survivor calls an election, and no operation waits for one or loses its answer.
func TestNodesStopInOrder(t *testing.T) {
	longWithoutRace(t)
	for seed := uint64(firstSeed); seed < firstSeed+2; seed++ {
		stops := 0
		cfg := scenarioConfig(t, seed, "")
		cfg.Nodes, cfg.UserShards, cfg.Duration = 3, 6, 8*time.Second
		cfg.Scenario = func(s *Scenario) {
			s.After(2*time.Second, func() { (&stopper{Scenario: s, t: t, stops: &stops}).stopNext() })
		}
		runSeed(t, cfg)
		if stops < 3 {
			t.Errorf("seed %d: %d nodes were stopped", seed, stops)
		}
	}
}

// gapMax is a third of the shortest election timeout of the simulation.
const gapMax = 100 * time.Millisecond

// stopper stops and starts nodes while it reads and writes.
type stopper struct {
	*Scenario
	t     *testing.T
	stops *int
	next  int
}

// allLed reports whether every node serves and knows the leaders of its shards.
func (s *stopper) allLed() bool {
	return !slices.ContainsFunc(s.run.cluster.nodes, func(n *Node) bool { return !n.Serving() || n.seesLeaderlessShard() })
}

func (s *stopper) elections(except *Node) (total uint64) {
	for _, n := range s.run.cluster.nodes {
		if n != except {
			total += n.node.Host().Stats().Elections
		}
	}
	return total
}

func (s *stopper) stopNext() {
	s.When(s.allLed, func() {
		n := s.run.cluster.nodes[s.next%len(s.run.cluster.nodes)]
		s.next++
		before := s.elections(n)
		working := true
		s.work(func() bool { return working })
		s.After(50*time.Millisecond, func() {
			s.event("stop %s", n.Name)
			n.node.HandOver(5*time.Second, func(remaining int) {
				if remaining > 0 {
					s.t.Errorf("%s still leads %d shards", n.Name, remaining)
				}
				for _, stream := range n.streams {
					if !stream.closed && stream.replicaStream != nil {
						stream.sendNotice(true)
					}
				}
				s.run.loop.After(50*time.Millisecond, "stop", func() {
					n.Crash(true, 10*time.Millisecond)
					s.run.nemesis.restartAfter(n, time.Second)
					s.After(time.Second-time.Millisecond, func() {
						working = false
						if called := s.elections(n) - before; called > 0 {
							s.t.Errorf("the others called %d elections when %s stopped", called, n.Name)
						}
						*s.stops++
						s.stopNext()
					})
				})
			})
		})
	})
}

// work reads and writes in every shard, again and again, while on returns true. A write whose
// answer is lost fails, because it is not sent again.
func (s *stopper) work(on func() bool) {
	do := func(cmd shard.Command) {
		var next func()
		next = func() {
			if !on() {
				return
			}
			began := s.run.loop.now
			s.run.workload.clients[0].core.DoWith(cmd, router.Options{MaxRetries: -1}, func(_ shard.Result, err error) {
				if took := s.run.loop.now - began; err != nil || took > gapMax {
					s.t.Errorf("an operation took %v: %v", took, err)
				}
				s.After(time.Millisecond, next)
			})
		}
		next()
	}
	for _, key := range s.run.workload.keys {
		do(shard.Command{Kind: shard.KindGet, Key: key})
		do(shard.Command{Kind: shard.KindDelete, Key: append(bytes.Clone(key), "no scan may find this"...)})
	}
}
