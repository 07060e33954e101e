package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// These tests count the round trips of operations in the simulation's clock, with the timeouts of production.

const (
	usualRoundTrip = 80 * ms
	distantShards  = 2
	// keysPerShard are the workload's keys in each shard. The first is for the operation that is counted.
	keysPerShard = 16
)

// distant is a script on three nodes with the same distance between all. Its cluster has converged.
type distant struct {
	*Script
	t         *testing.T
	roundTrip time.Duration
	nodes     []*Node
}

// runDistant runs a script at a distance. adjust may change the Config, such as the distances of some pairs.
func runDistant(t *testing.T, roundTrip time.Duration, script func(*distant), adjust ...func(*Config)) {
	t.Helper()
	cfg := scripted{adjust: noLoad, script: func(s *Script) {
		s.untilRegistered()
		for s.Sleep(time.Second); s.run.cluster.WhyNotConverged() != ""; {
			s.Sleep(200 * ms)
		}
		script(&distant{Script: s, t: t, roundTrip: roundTrip, nodes: s.run.cluster.nodes})
	}}.config(t, firstSeed)
	cfg.UserShards, cfg.Workload.Keys, cfg.Relays = distantShards, distantShards*keysPerShard, true
	cfg.Raft = &node.RaftConfig{Workers: 1, SupportDuration: 2 * time.Second}
	cfg.RoundTrip = func(int, int) time.Duration { return roundTrip }
	for _, change := range adjust {
		change(&cfg)
	}
	if *traceFlag != "" {
		cfg.TraceTo = createTrace(t, *traceFlag)
	}
	runSeed(t, cfg)
}

// gather pauses placement, and returns when one node leads all shards.
func (d *distant) gather(home *Node) {
	d.run.cluster.setSetting(catalog.PlacementPaused, "true")
	d.Sleep(time.Second + 10*d.roundTrip)
	for _, s := range d.run.cluster.shards() {
		d.lead(s.ID, home)
	}
	d.Sleep(time.Second)
}

// lead returns when a node leads a shard.
func (d *distant) lead(id shard.ID, leader *Node) {
	for d.Leader(id) != leader {
		d.TransferLeader(id, leader)
		d.Sleep(5 * d.roundTrip)
	}
}

func (d *distant) clientAt(n *Node) *workloadClient { return d.run.workload.clientAt(n) }

// key returns the key of the i-th user shard that the load leaves alone.
func (d *distant) key(i int) []byte { return d.run.workload.keys[i*keysPerShard] }

// load begins about 300 puts a second through all nodes, which last until the script ends.
func (d *distant) load() {
	w, loop := d.run.workload, d.run.loop
	for _, n := range d.nodes {
		wc := d.clientAt(n)
		d.Every(10*ms, func() {
			key := w.keys[loop.rand.IntN(distantShards)*keysPerShard+1+loop.rand.IntN(keysPerShard-1)]
			putOf(key)(wc, func() {})
		})
	}
	d.Sleep(10 * d.roundTrip)
}

// operation begins something, and calls done when it has returned.
type operation func(wc *workloadClient, done func())

// count returns the median of the round trips that an operation takes through a node. All its calls must succeed.
func (d *distant) count(n *Node, op operation) float64 {
	wc, w, loop := d.clientAt(n), d.run.workload, d.run.loop
	failed := w.Refused + w.Undetermined
	took := make([]time.Duration, 9)
	for i := range took {
		d.Sleep(loop.between(2*d.roundTrip, 3*d.roundTrip))
		began, over := loop.now, false
		op(wc, func() { over = true })
		d.Until("the operation returns", func() bool { return over })
		took[i] = loop.now - began
	}
	d.Require(w.Refused+w.Undetermined == failed, "an operation has failed")
	slices.Sort(took)
	return float64(took[len(took)/2]) / float64(d.roundTrip)
}

// expect fails the test if an operation takes more round trips through a node than most.
func (d *distant) expect(what string, n *Node, most float64, op operation) {
	d.t.Helper()
	got := d.count(n, op)
	d.t.Logf("%s through %s: %.2f round trips", what, n.Name, got)
	if got > most {
		d.t.Errorf("%s through %s takes %.2f round trips, want at most %.2f", what, n.Name, got, most)
	}
}

func putOf(key []byte) operation {
	return func(wc *workloadClient, done func()) {
		value := wc.workload.value(wc.id)
		put := shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(value)}
		wc.write(&Op{Kind: shard.KindPut, Value: value}, put, patientTimeout, 0, done)
	}
}

func getOf(key []byte) operation {
	return func(wc *workloadClient, done func()) { wc.get(key, patientTimeout, func(error) { done() }) }
}

func TestRoundTripsOfAQuietCluster(t *testing.T) {
	runDistant(t, usualRoundTrip, func(d *distant) {
		home, away := d.nodes[0], d.nodes[1]
		d.gather(home)
		d.expect("a get", home, 1.1, getOf(d.key(0)))
		d.expect("a get", away, 2.1, getOf(d.key(0)))
		d.expect("a put", home, 2.1, putOf(d.key(0)))
		d.expect("a put", away, 2.1, putOf(d.key(0)))

		d.lead(shard.MetaID, away)
		got := d.count(home, putOf(d.key(0)))
		d.Require(got >= 2 && got <= 2.1, "a put takes %.2f round trips with a distant oracle, want 2", got)
	})
}

func TestRoundTripsFollowTheTrustInClocks(t *testing.T) {
	runDistant(t, usualRoundTrip, func(d *distant) {
		home := d.nodes[0]
		d.gather(home)
		for _, want := range []struct {
			trust    string
			get, put float64
		}{{"always", 0, 1}, {"never", 1, 2}} {
			d.run.cluster.setSetting(catalog.KVTrustClocks, want.trust)
			d.Sleep(3 * time.Second)
			get, put := d.count(home, getOf(d.key(0))), d.count(home, putOf(d.key(0)))
			d.Require(get >= want.get && get <= want.get+0.1 && put >= want.put && put <= want.put+0.1,
				"a get takes %.2f round trips and a put %.2f, want %+v", get, put, want)
		}
	})
}

// The nearest follower confirms the leader. The reads do not wait for one that is distant or has just stopped.
func TestRoundTripsOfGetsWithOneBadFollower(t *testing.T) {
	const near = 400 * time.Microsecond
	runDistant(t, usualRoundTrip, func(d *distant) {
		home := d.nodes[0]
		d.gather(home)
		d.expect("a get beside a distant follower", home, 0.03, getOf(d.key(0)))
	}, func(cfg *Config) {
		cfg.RoundTrip = func(a, b int) time.Duration {
			if a == 1 || b == 1 {
				return usualRoundTrip
			}
			return near
		}
	})
	for follower := 1; follower <= 2; follower++ {
		runDistant(t, near, func(d *distant) {
			home := d.nodes[0]
			d.gather(home)
			d.Pause(d.nodes[follower], 3*time.Second)
			for range 300 {
				began, over := d.run.loop.now, false
				getOf(d.key(0))(d.clientAt(home), func() { over = true })
				d.Until("the get returns", func() bool { return over })
				d.Require(d.run.loop.now-began < 20*ms, "a get has taken %v", d.run.loop.now-began)
				d.Sleep(10 * ms)
			}
		})
	}
}

// updateOf is a guarded put of a key that exists.
func updateOf(key []byte) operation {
	return func(wc *workloadClient, done func()) {
		cmd := wc.compareAndSwap(key)
		cmd.Compares[0] = shard.Compare{Kind: shard.ComparePresent, Key: key}
		wc.runMultiOp(cmd, patientTimeout, 0, done)
	}
}

// transactionOf is a guarded put of each key, in one batch.
func transactionOf(keys ...[]byte) operation {
	return func(wc *workloadClient, done func()) {
		cmd := shard.Command{Kind: shard.KindBatch}
		for _, key := range keys {
			value := []byte(wc.workload.value(wc.id))
			cmd.Compares = append(cmd.Compares, shard.Compare{Kind: shard.ComparePresent, Key: key})
			cmd.Then = append(cmd.Then, shard.BatchOp{Kind: shard.KindPut, Key: key, Value: value})
		}
		cmd.Compares = append(cmd.Compares, shard.Compare{Kind: shard.CompareAbsent, Key: wc.workload.unusedKeyAfter(keys[0])})
		wc.runMultiOp(cmd, patientTimeout, 0, done)
	}
}

func TestRoundTripsOfWritesUnderLoad(t *testing.T) {
	longWithoutRace(t)
	runDistant(t, usualRoundTrip, func(d *distant) {
		home, away := d.nodes[0], d.nodes[1]
		d.gather(home)
		d.Fill(shard.UserSpan())
		d.load()
		d.expect("an update", home, 2.3, updateOf(d.key(0)))
		d.expect("an update", away, 2.3, updateOf(d.key(0)))
		d.expect("a transaction in one shard", away, 2.3, transactionOf(d.key(0)))
		d.expect("a transaction", home, 2.5, transactionOf(d.key(0), d.key(1)))
		d.expect("a transaction", away, 3.5, transactionOf(d.key(0), d.key(1)))
	})
}

// A voucher makes no quorum of five, so there a write that a node passes on waits for a roll call, too.
func TestRoundTripsOfWritesWithFiveReplicas(t *testing.T) {
	longWithoutRace(t)
	runDistant(t, usualRoundTrip, func(d *distant) {
		home, away := d.nodes[0], d.nodes[1]
		d.run.cluster.setReplicas(5)
		d.untilVoters(5)
		d.gather(home)
		d.Fill(shard.UserSpan())
		d.load()
		d.expect("an update", home, 2.3, updateOf(d.key(0)))
		d.expect("an update", away, 3.3, updateOf(d.key(0)))
	}, func(cfg *Config) { cfg.Nodes = 5 })
}

// A put through the oracle's node is waiting for its roll call when one through another node arrives.
func TestRoundTripsOfAForwardedWriteBesideALocalOne(t *testing.T) {
	runDistant(t, usualRoundTrip, func(d *distant) {
		home, away := d.nodes[0], d.nodes[1]
		d.gather(home)
		d.expect("a put beside a local one", away, 2.1, func(wc *workloadClient, done func()) {
			d.After(d.roundTrip*4/10, func() { putOf(d.run.workload.keys[1])(d.clientAt(home), func() {}) })
			putOf(d.key(0))(wc, done)
		})
	})
}

// rangeAt reads all keys as a node does for a client of etcd: at the newest revision, or at the newest that it knows.
func (d *distant) rangeAt(n *Node, serializable bool) operation {
	return func(wc *workloadClient, done func()) {
		read := func(at shard.Revision) {
			wc.closeAndScan(n, shard.UserSpan(), at, func(err error) {
				if err != nil {
					d.t.Errorf("a range through %s: %v", n.Name, err)
				}
				done()
			})
		}
		if serializable {
			read(n.store().LocalReader().State(shard.UserSpan()).Newest)
			return
		}
		wc.core.Do(shard.Command{Kind: shard.KindAllocate}, 0, func(res shard.Result, _ error) { read(res.Revision) })
	}
}

func getWith(cmd shard.Command) operation {
	return func(wc *workloadClient, done func()) { wc.getAtChosenRevision(cmd, patientTimeout, done) }
}

func twelveShards(cfg *Config) { cfg.UserShards = 12 }

func TestRoundTripsOfReadsUnderLoad(t *testing.T) {
	longWithoutRace(t)
	runDistant(t, usualRoundTrip, func(d *distant) {
		home, away := d.nodes[0], d.nodes[1]
		d.gather(home)
		d.load()
		get := shard.Command{Kind: shard.KindGet, Key: d.key(0), AtNewest: true}
		d.expect("a get at the newest revision", home, 1.2, getWith(get))
		d.expect("a get at the newest revision", away, 2.2, getWith(get))
		d.expect("a range", home, 1.5, d.rangeAt(home, false))
		d.expect("a range", away, 3.2, d.rangeAt(away, false))
		d.expect("a serializable range", away, 2.2, d.rangeAt(away, true))
		d.expect("a stale get", away, 0.1, getWith(shard.Command{Kind: shard.KindGet, Key: d.key(0), AnyReplica: true, Stale: true}))
	}, twelveShards)
}

func TestRoundTripsOfReadsAtRest(t *testing.T) {
	longWithoutRace(t)
	runDistant(t, usualRoundTrip, func(d *distant) {
		home, away := d.nodes[0], d.nodes[1]
		d.gather(home)
		// The follower of the written shard would learn of the commit with the next heartbeat.
		afterPut := func(then operation) operation {
			return func(wc *workloadClient, done func()) { putOf(d.key(0))(wc, func() { then(wc, done) }) }
		}
		d.expect("a put and a serializable range", away, 2+1.2, afterPut(d.rangeAt(away, true)))

		d.count(home, putOf(d.key(1)))
		d.Sleep(1500 * ms)
		newest := d.run.workload.observed.newestRevision()
		local := func() replica.LocalState { return away.store().LocalReader().State(shard.UserSpan()) }
		d.Require(local().Closed == newest && local().Complete, "at revision %d: %+v", newest, local())
		d.Until("no entry is on its way", func() bool { return !local().Behind })
		d.expect("a range", away, 2.2, d.rangeAt(away, false))
		d.expect("a serializable range", away, 0.2, d.rangeAt(away, true))

		for _, other := range []*Node{home, d.nodes[2]} {
			d.Partition(away.Name, other.Name, 7*time.Second)
		}
		d.Sleep(4 * time.Second)
		d.expect("a serializable range without a majority", away, 0.2, d.rangeAt(away, true))
	}, twelveShards)
}

// A leader that is not the oracle asks nobody about a revision that the reading node has got from the cluster.
func TestRoundTripsOfAReadAtARevision(t *testing.T) {
	runDistant(t, usualRoundTrip, func(d *distant) {
		oracle, leader := d.nodes[0], d.nodes[1]
		d.gather(oracle)
		d.Fill(shard.UserSpan())
		d.lead(d.run.cluster.shardOf(d.key(0)), leader)
		d.expect("a new revision and a get at it", oracle, 1+1.1, func(wc *workloadClient, done func()) {
			wc.core.Do(shard.Command{Kind: shard.KindAllocate, Limit: 1}, 0, func(res shard.Result, _ error) {
				wc.getAtRevision(d.key(0), res.Revision, false, patientTimeout, done)
			})
		})
	})
}

func TestRoundTripsCauseNoTimeouts(t *testing.T) {
	runDistant(t, 300*ms, func(d *distant) {
		oracle, other := d.nodes[0], d.nodes[1]
		d.gather(oracle)
		d.Fill(shard.UserSpan())
		d.lead(d.run.cluster.shardOf(d.key(0)), other)
		allocated := d.count(other, putOf(d.key(0)))
		d.Require(allocated < 2.1, "a put takes %.2f round trips, want 2", allocated)
		first := d.run.workload.observed.newestRevision()
		d.count(other, putOf(d.key(0)))
		last := d.run.workload.observed.newestRevision()
		d.Require(last-first == 9, "9 puts take %d revisions: requests to the oracle are repeated", last-first)
	})
}

// In this scenario the usual clients write few keys of shards that have several batches in flight.
var overlapScripts = addScripts(map[string]scripted{"BatchesOverlap": {
	script: func(s *Script) {
		s.Sleep(2 * time.Second)
		for _, d := range s.run.cluster.shards() {
			s.TransferLeader(d.ID, s.run.cluster.nodes[0])
		}
		s.Sleep(4 * time.Second)
	},
	adjust: func(cfg *Config) {
		cfg.UserShards, cfg.RoundTrip = distantShards, func(int, int) time.Duration { return 40 * ms }
		cfg.Workload.Clients, cfg.Workload.Concurrent, cfg.Workload.Keys, cfg.Workload.Watchers = 4, 3, 12, 2
		cfg.Workload.Think = 20 * ms
	},
}})

func TestOverlappingBatches(t *testing.T) {
	longWithoutRace(t)
	runScripts(t, overlapScripts)
}
