package sim

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// scenarios are interleavings that particular rules exist for. All of them pass. The planted bugs
// show what each one finds when its rule is broken.
var scenarios = map[string]func(*Scenario){
	"PausedMetaLeaderAllocates":      pausedMetaLeader,
	"DeposedMetaLeaderAllocates":     deposedMetaLeader,
	"NewStreamOvertakesStalledOne":   stalledStreams,
	"LateAttemptInALaterTerm":        lateAttempts,
	"StaleRevisionInTheLog":          staleProposals,
	"ReplacedClientsResume":          replacedClients,
	"ReplicasMoveUnderLoad":          movingReplicas,
	"PlacementLeaderMovedMidStep":    changingDrivers,
	"LostAckRetryAcrossMove":         lostAcks,
	"SingleVoterRestarts":            loneVoter,
	"ReadsDuringInstall":             readsDuringInstall,
	"VotesArriveTwice":               votesTwice,
	"SplitComesAfterTheRemoval":      lateSplits,
	"SplitsDuringGC":                 splitsDuringGC,
	"LeaderDiesAfterLeave":           leaderDiesAfterLeave,
	"GuardsOfFewKeys":                slowFrames,
	"LeasesEndUnderLoad":             slowFrames,
	"WatchesResumeUnderLoad":         resumingWatches,
	"DeposedLeaderClosesNothing":     deposedLeaderCloses,
	"UnsupportedLeaderClosesNothing": Scripted(unsupportedLeaderCloses),
	"DenseWatches":                   denseWatches,
	"CrashesOnFastDisks":             crashesOnFastDisks,
	"RemovedWhileAway":               removedWhileAway,
	"ReadsOfTheFuture":               readsOfTheFuture,
	"AllDisksFill":                   allDisksFill,
	"CountsUnderLoad":                countsUnderLoad,
}

// bootstrapNodes has the scenarios whose cluster is bootstrapped, with its number of nodes.
var bootstrapNodes = map[string]int{"ReplicasMoveUnderLoad": 4, "PlacementLeaderMovedMidStep": 4, "LostAckRetryAcrossMove": 4, "SingleVoterRestarts": 1, "LeaderDiesAfterLeave": 4}

// scenarioConfig returns the configuration of a scenario.
func scenarioConfig(t *testing.T, seed uint64, scenario string) Config {
	if u, ok := upgradeScenarios[scenario]; ok {
		return u.config(t, seed)
	}
	if s, ok := scripts[scenario]; ok {
		return s.config(t, seed)
	}
	if f, ok := lastingFaults[scenario]; ok {
		return f.config(t, seed, new(serviceFigures))
	}
	if scenario == holdRunsOut {
		return backupHoldConfig(t, seed)
	}
	if cfg, ok := policyConfig(t, seed, scenario); ok {
		return cfg
	}
	if cfg, ok := restoreConfig(t, seed, scenario); ok {
		return cfg
	}
	cfg := config(t, seed)
	cfg.Nodes = bootstrapNodes[scenario]
	cfg.Bootstrap = new(cfg.Nodes > 0)
	cfg.Scenario = scenarios[scenario]
	cfg.Workload = &WorkloadConfig{Clients: 3, Concurrent: 3, Keys: 6, ValueBytes: 40, Think: 20 * time.Millisecond, RawClientInterval: 10 * time.Millisecond}
	cfg.Duration = 10 * time.Second
	switch scenario {
	case "ReplacedClientsResume":
		cfg.Workload.Keys, cfg.Workload.ResumableOf8, cfg.Workload.Concurrent = 2, 7, 6
	case "SplitComesAfterTheRemoval":
		cfg.Nodes, cfg.Duration = 4, 8*time.Second
	case "LeasesEndUnderLoad":
		cfg.Workload.LeaseInterval, cfg.Workload.Keys, cfg.Duration = 10*time.Millisecond, 24, 5*time.Second
	case "GuardsOfFewKeys":
		cfg.Workload.Keys, cfg.Workload.Transactions, cfg.Workload.LeaseInterval, cfg.Duration = 8, 0, 0, 3*time.Second
	case "WatchesResumeUnderLoad":
		cfg.Workload.Watchers, cfg.Workload.Keys, cfg.Workload.Transactions, cfg.Duration = 4, 24, 20, 4*time.Second
	case "DenseWatches":
		cfg.Workload.Keys, cfg.Workload.Transactions, cfg.Duration = 24, 20, 2*time.Second
	case "DeposedLeaderClosesNothing":
		cfg.Nodes, cfg.Workload.Concurrent, cfg.Workload.RawClientInterval = 4, 0, 1000*time.Hour
	case "UnsupportedLeaderClosesNothing":
		cfg.Nodes, cfg.Workload.Concurrent, cfg.Workload.RawClientInterval = 4, 0, 1000*time.Hour
		// The leader steps down long after its support has ended.
		cfg.Raft = &node.RaftConfig{Workers: 1, SupportDuration: 400 * time.Millisecond}
	case "CountsUnderLoad":
		cfg.Workload.Keys, cfg.Workload.ValueBytes, cfg.Workload.Transactions, cfg.Duration = 24, 4<<10, 45, 5*time.Second
		cfg.GC = &GCConfig{Retention: time.Second, VersionsPerSecond: 50_000}
	case "ReadsOfTheFuture":
		cfg.Duration = 2 * time.Second
	case "CrashesOnFastDisks", "RemovedWhileAway":
		cfg.Nodes, cfg.Duration = 4, 4*time.Second
	case "SplitsDuringGC":
		cfg.GC = &GCConfig{Retention: time.Second, VersionsPerSecond: 50_000}
	case "ReadsDuringInstall":
		cfg.Workload.ValueBytes = 16 << 10
		cfg.GC = &GCConfig{Retention: time.Second, VersionsPerSecond: 50_000}
	}
	return cfg
}

func TestScenarios(t *testing.T) {
	cputest.Long(t)
	names := slices.Sorted(maps.Keys(scenarios))
	if raceDetector {
		names = names[:1]
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			runSeed(t, scenarioConfig(t, firstSeed, name))
		})
	}
}

// slowFrames delays some frames, so that the whole end of a lease fits between two stages of a put.
func slowFrames(s *Scenario) {
	s.run.cluster.net.faults = NetworkFaults{DelayPerMille: 100, DelayMax: 50 * time.Millisecond}
}

// readsOfTheFuture reads at revisions that were never allocated, also while a shard has no write on its way.
func readsOfTheFuture(s *Scenario) {
	w := s.run.workload
	s.Every(50*time.Millisecond, func() { w.clients[0].readFutureRevision(w.keys[0], false, time.Second, func() {}) })
}

// resumingWatches makes subscriptions fail all the time, also in the middle of a revision, and while their nodes
// go on sending.
func resumingWatches(s *Scenario) {
	slowFrames(s)
	s.run.cluster.net.eventsRefusedPerMille = 100
	s.Every(300*time.Millisecond, func() { s.run.cluster.net.BreakStreams(s.otherNode().Name) })
	s.Every(time.Second, func() { s.run.nemesis.splitShard() })
}

// deposedLeaderCloses lets a watched leader hand its shard over and hear nothing of that any more. It still reaches
// the meta shard's leader. Its successor writes, and the watch asks for progress up to that write. Nobody else
// writes: the old leader would wait for the outcome, and close nothing for that reason.
func deposedLeaderCloses(s *Scenario) {
	const id = shard.MetaID + 1
	c, w, raw := s.run.cluster, s.run.workload, NewRawClient(s.run.workload, 0)
	c.setSetting(catalog.PlacementRebalance, "false")
	meta, key, asked := c.nodes[0], w.keys[0], 0 // the first node has no replica of the shard
	x := w.clients[0].watch(router.WatchOptions{Span: shard.Span{Start: key, End: w.keys[1]}}, func() {})
	leads := func(n *Node) bool { return slices.Contains(raw.believedLeaders(key), n) }
	var again func()
	again = func() {
		s.After(time.Second, again)
		old := s.Leader(id)
		if s.TransferLeader(shard.MetaID, meta); old == nil || s.Leader(shard.MetaID) != meta {
			return
		}
		next := s.otherNode(meta, old)
		s.TransferLeader(id, next)
		s.run.nemesis.blockFor([]link{{next.Name, old.Name}, {s.otherNode(meta, old, next).Name, old.Name}}, 500*time.Millisecond)
		s.When(func() bool { return leads(next) }, func() {
			o := raw.putAt(next, key)
			s.When(func() bool { return o.Outcome != pending }, func() {
				if o.Outcome == done && leads(old) && x.closed < o.Revision {
					asked++
					x.requestProgress(o.Revision)
				}
			})
		})
	}
	again()
	s.After(9*time.Second, func() {
		if asked == 0 {
			c.checker.Fail("no deposed leader was asked to close")
		}
	})
}

// allDisksFill fills the disks of all nodes and frees them again, while leaders change. Values are
// refused while the disks are full.
func allDisksFill(s *Scenario) {
	nemesis := s.run.nemesis
	s.Every(3*time.Second, func() {
		nemesis.fill(s.run.cluster.nodes)
		nemesis.injected[FillDisks]++
		nemesis.crashNode()
	})
	s.After(9*time.Second, func() {
		if s.run.workload.RefusedFull == 0 {
			s.run.checker.Fail("no value was refused while the disks were full")
		}
	})
}

// pausedMetaLeader pauses the leader of the meta shard until its successor has allocated
// revisions. When it continues, it believes that it leads, and receives allocation requests that
// were all sent later.
func pausedMetaLeader(s *Scenario) {
	const late = 200 * time.Millisecond // before the pause ends
	s.Every(time.Second, func() {
		n := s.Leader(shard.MetaID)
		if n == nil {
			return
		}
		d := s.run.loop.between(time.Second, 3*time.Second)
		s.Pause(n, d)
		s.Partition(rawClientName, n.Name, d-late)
		for _, k := range s.run.workload.clients {
			s.Partition(k.env.name, n.Name, d-late)
		}
	})
}

// deposedMetaLeader isolates and pauses the leader of the meta shard until its successor has
// allocated a revision. When it continues, it receives newer requests first. It learns of its
// successor after it has taken revisions for them, and before it has confirmed its leadership.
func deposedMetaLeader(s *Scenario) {
	raw := NewRawClient(s.run.workload, 0)
	// allocated waits until a leader of the meta shard other than not has allocated a revision.
	var granted func(not *Node, then func(leader *Node))
	granted = func(not *Node, then func(leader *Node)) {
		var leader *Node
		s.When(func() bool {
			leader = s.Leader(shard.MetaID)
			return leader != nil && leader != not
		}, func() {
			o := raw.allocateAt(leader)
			s.When(func() bool { return o.Outcome != pending }, func() {
				if o.Outcome == done {
					then(leader)
				} else {
					granted(not, then)
				}
			})
		})
	}
	var again func()
	again = func() {
		granted(nil, func(old *Node) { // it can now allocate in its term
			release := s.PauseIsolated(old)
			granted(old, func(*Node) {
				release()
				raw.allocateAt(old)
				s.After(time.Second, again)
			})
		})
	}
	again()
}

// stalledStreams breaks streams with frames in flight. Those arrive after what the client sends
// on its next stream.
func stalledStreams(s *Scenario) {
	var again func()
	again = func() {
		s.When(func() bool { return s.StallStream(s.run.loop.between(50*time.Millisecond, 500*time.Millisecond)) }, func() {
			s.After(300*time.Millisecond, again)
		})
	}
	again()
}

// replacedClients ends clients while frames are slow. Frames of a client arrive after those of
// its successor, which may already be answered.
func replacedClients(s *Scenario) {
	s.run.cluster.net.faults = NetworkFaults{DelayPerMille: 500, DelayMax: 200 * time.Millisecond}
	s.Every(100*time.Millisecond, func() { s.run.workload.Replace(s.run.loop.rand.IntN(3)) })
}

// lateAttempts blocks the links between a shard's leader and the meta shard's leader, so writes
// wait there for revisions. Meanwhile another node leads the shard, and clients send the writes
// again. The first node gets the leadership back before the links open.
func lateAttempts(s *Scenario) {
	const id = shard.MetaID + 1
	var again func()
	again = func() {
		s.When(func() bool {
			meta, here := s.Leader(shard.MetaID), s.Leader(id)
			if meta != nil && meta == here {
				s.TransferLeader(id, s.otherNode(meta))
			}
			return meta != nil && here != nil && meta != here
		}, func() {
			here, meta := s.Leader(id), s.Leader(shard.MetaID)
			there := s.otherNode(here, meta)
			s.run.cluster.net.Block(here.Name, meta.Name)
			s.run.cluster.net.Block(meta.Name, here.Name)
			s.After(100*time.Millisecond, func() {
				for _, k := range s.run.workload.clients {
					s.run.cluster.net.BreakStreams(k.env.name)
					s.Partition(k.env.name, here.Name, time.Second)
				}
				s.TransferLeader(id, there)
			})
			s.After(700*time.Millisecond, func() { s.TransferLeader(id, here) })
			s.After(900*time.Millisecond, func() {
				s.run.cluster.net.Unblock(here.Name, meta.Name)
				s.run.cluster.net.Unblock(meta.Name, here.Name)
			})
			s.After(1500*time.Millisecond, again)
		})
	}
	again()
}

// staleProposals proposes writes with old revisions, as a leader would that kept an allocated
// revision beyond its term.
func staleProposals(s *Scenario) {
	workload, raw := s.run.workload, NewRawClient(s.run.workload, 0)
	s.Every(100*time.Millisecond, func() {
		key := workload.keys[s.run.loop.rand.IntN(len(workload.keys))]
		n := s.Leader(s.run.cluster.shardOf(key))
		if n == nil {
			return
		}
		r, _ := s.replica(n, s.run.cluster.shardOf(key))
		state, _ := r.State()
		rev := workload.observed.randomRevision()
		if rev == 0 || rev > state.LastRevision {
			return
		}
		o := raw.begin(shard.KindPut, key, workload.value(0))
		raw.sequence++
		p := &raftgroup.Proposal{Term: r.Leadership().Term,
			Header: machine.AppendHeader(nil, machine.Header{Revision: rev, EpochVersion: state.Descriptor.Epoch.Version}),
			Body: shard.AppendCommand(nil, &shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(o.Value),
				Op: shard.OpID{Session: raw.session, Sequence: raw.sequence}})}
		p.Done = func(res raftgroup.Result, err error) {
			outcome := refused
			if err == nil && res.Err == nil || errors.Is(err, shard.ErrUndetermined) {
				outcome = undetermined
			}
			raw.end(n, o, outcome, cmp.Or(err, res.Err))
		}
		if err := r.Group().Propose(p); err != nil {
			raw.end(n, o, refused, err)
		}
	})
}

// movingReplicas moves replicas in every shard, one after the other, while nodes crash. Late and
// duplicate messages find replicas that are gone, and others in their place.
func movingReplicas(s *Scenario) {
	// Placement would create a replica again where one was removed, and so announce the removal.
	s.run.cluster.setSetting(catalog.PlacementRebalance, "false")
	s.run.cluster.net.faults = NetworkFaults{DuplicatePerMille: 50, DelayPerMille: 100, DelayMax: 400 * time.Millisecond}
	var again func(id shard.ID)
	again = func(id shard.ID) {
		s.When(func() bool { return s.run.nemesis.startMove(id, func() { again(id) }) }, func() {})
	}
	for _, d := range s.run.cluster.descriptors {
		again(d.ID)
	}
	s.Every(1500*time.Millisecond, func() {
		if n := s.otherNode(); n.Serving() {
			s.run.nemesis.crash(n)
		}
	})
}

// lostAcks loses the acknowledgements of a shard's leader, and moves its replica to another node
// before the clients can retry. The retries reach a node that has never seen the first attempts.
func lostAcks(s *Scenario) {
	s.run.cluster.setSetting(catalog.PlacementRebalance, "false")
	const id = shard.MetaID + 1
	n := s.run.nemesis
	var again func()
	again = func() {
		s.When(func() bool {
			leader, state := s.run.cluster.leaderOf(id)
			return leader != nil && !state.Descriptor.IsJoint() && len(state.Descriptor.Replicas) == replicationFactor
		}, func() {
			leader, state := s.run.cluster.leaderOf(id)
			var away []link
			for _, k := range s.run.workload.clients {
				away = append(away, link{leader.Name, k.env.name})
			}
			s.event("answers of %s are lost", leader.Name)
			n.blockFor(away, 2*time.Second)
			for _, to := range s.run.cluster.nodes {
				if _, here := state.Descriptor.ReplicaOn(to.ID); !here && to.Serving() {
					s.event("move shard %d from %s to %s", id, leader.Name, to.Name)
					s.After(100*time.Millisecond, (&mover{nemesis: n, shard: id, source: leader, target: to, done: again}).schedule)
					return
				}
			}
			s.After(500*time.Millisecond, again)
		})
	}
	again()
}

// leaderDiesAfterLeave replaces voters of a shard until a leader leaves the joint configuration,
// and only the demoted voter hears of that. Then the leader dies for good. The new voters that
// live are a majority, and the demoted voter has the longest log.
func leaderDiesAfterLeave(s *Scenario) {
	const id = shard.MetaID + 1
	s.run.cluster.setSetting(catalog.PlacementRebalance, "false")
	s.run.cluster.setSetting(catalog.PlacementDeadAfter, "5s")
	var move, leave func()
	move = func() {
		s.When(func() bool { return s.run.nemesis.startMove(id, move) }, func() {})
	}
	leave = func() {
		var leader *Node
		var state storage.ReplicaState
		s.When(func() bool {
			leader, state = s.run.cluster.leaderOf(id)
			return leader != nil && state.Descriptor.IsJoint()
		}, func() {
			leader.node.ChangeMembership(shard.MembershipChange{Shard: id, Epoch: state.Descriptor.Epoch,
				Changes: []shard.Change{{Kind: shard.LeaveJoint}}}, func(shard.Descriptor, error) {})
			// The entry that leaves arrives, and what follows it does not.
			var stay []link
			for _, r := range state.Descriptor.Replicas {
				if name := s.run.cluster.nodeName(r.Node); name != leader.Name && r.Role != shard.Outgoing {
					stay = append(stay, link{leader.Name, name})
				}
			}
			s.After(s.run.loop.between(200*time.Microsecond, 2*time.Millisecond), func() { s.run.nemesis.blockFor(stay, 50*time.Millisecond) })
			s.After(40*time.Millisecond, func() {
				if !s.onlyDemotedHasLeft(id, leader) {
					leave()
					return
				}
				s.event("%s dies for good", leader.Name)
				leader.Crash(false, 50*time.Millisecond)
				leader.staysDown = true
			})
		})
	}
	move()
	leave()
}

// onlyDemotedHasLeft reports whether the leader of a shard and its learners have left the joint
// configuration, and no other voter has.
func (s *Scenario) onlyDemotedHasLeft(id shard.ID, leader *Node) bool {
	learners := 0
	for _, n := range s.run.cluster.nodes {
		r, here := s.replica(n, id)
		if !here {
			return false
		}
		state, _ := r.State()
		own, _ := state.Descriptor.ReplicaOn(n.ID)
		if own.Role == shard.Learner {
			learners++
		} else if state.Descriptor.IsJoint() == (n == leader) {
			return false
		}
	}
	return learners == 1
}

// changingDrivers sends many requests to placement while the leadership of the meta shard moves.
// Drivers are interrupted in the middle of a step, and two may be active.
func changingDrivers(s *Scenario) {
	n := s.run.nemesis
	s.run.cluster.net.faults = NetworkFaults{DuplicatePerMille: 20, DelayPerMille: 50, DelayMax: 200 * time.Millisecond}
	s.Every(300*time.Millisecond, n.requestOperation)
	s.Every(time.Second, func() { n.transferLeaderOf(shard.MetaID) })
	s.Every(3*time.Second, func() {
		if node := s.Leader(shard.MetaID); node != nil && s.run.loop.chance(300) {
			n.crash(node)
		}
	})
}

// loneVoter crashes the only node of a cluster again and again. What it has applied is lost, what
// it has acknowledged is not. Until it has applied an entry of its new term it does not know what
// it has acknowledged, and no other node can tell it.
func loneVoter(s *Scenario) {
	node := s.run.cluster.nodes[0]
	s.Every(10*time.Millisecond, func() {
		if node.Up() {
			node.env.Slow(storageSyncQueue, 50*time.Millisecond)
		}
	})
	s.Every(500*time.Millisecond, func() {
		if node.Serving() {
			node.Crash(false, 10*time.Millisecond)
			s.run.nemesis.restartAfter(node, 10*time.Millisecond)
		}
	})
}

// readsDuringInstall cuts a node off for longer than the retention, until it needs large snapshots. It slows
// the node's rounds while it installs them. Meanwhile each replica is read at the revision that it had before.
func readsDuringInstall(s *Scenario) {
	const away = 3 * time.Second
	c, raw := s.run.cluster, NewRawClient(s.run.workload, 0)
	var again func()
	again = func() {
		node := s.otherNode()
		s.isolate(node, away)
		s.After(away, func() { node.env.Slow("raft/0", 60*time.Millisecond) })
		s.After(away+1500*time.Millisecond, func() {
			node.env.Slow("raft/0", 0)
			again()
		})
	}
	s.After(time.Second, again)
	s.Every(5*time.Millisecond, func() {
		for _, n := range c.nodes {
			for _, key := range s.run.workload.keys {
				if r, here := s.replica(n, c.shardOf(key)); here && c.checker.installing[shardOnNode{n.Name, c.shardOf(key)}] {
					if state, ok := r.State(); ok {
						raw.readAtRevision(n, key, state.LastRevision, func() {})
					}
				}
			}
		}
	})
}

// crashesOnFastDisks crashes one node again and again. Each of its syncs ends before the next commit, so a
// crash separates any two batches.
func crashesOnFastDisks(s *Scenario) {
	c, n := s.run.cluster, s.run.cluster.nodes[2]
	c.syncsEarlyPerMille = 1000
	s.Every(150*time.Millisecond, func() {
		if n.Serving() {
			n.Crash(false, time.Millisecond)
			if n.Start(); n.Up() {
				c.checker.checkContent(n.Name, n.engine)
			}
		}
	})
}

// removedWhileAway moves a replica away from a node that hears nothing of it.
func removedWhileAway(s *Scenario) {
	const id = shard.MetaID + 1
	c := s.run.cluster
	c.setSetting(catalog.PlacementRebalance, "false")
	s.When(func() bool { return s.Leader(id) != nil && c.loop.now > time.Second }, func() {
		target := c.nodes[0] // it has no replica of the shard
		source := s.otherNode(target, s.Leader(id))
		for _, o := range c.nodes {
			c.net.Block(o.Name, source.Name)
		}
		(&mover{nemesis: s.run.nemesis, shard: id, source: source, target: target, done: c.net.Heal}).schedule()
	})
}

// votesTwice duplicates most messages during permanent elections, and crashes nodes right after
// they have sent something.
func votesTwice(s *Scenario) {
	n := s.run.nemesis
	s.run.cluster.net.faults = NetworkFaults{DuplicatePerMille: 700, DelayPerMille: 100, DelayMax: 20 * time.Millisecond}
	s.run.cluster.net.onSend = n.crashAfterSend
	s.Every(400*time.Millisecond, func() { n.pauseNode() })
	s.Every(300*time.Millisecond, func() { n.transferLeader() })
}

// lateSplits delays a split on one node until the child's replica was created there by messages,
// and was removed again. When the split is applied at last, it finds a replica tombstone.
func lateSplits(s *Scenario) {
	s.run.cluster.setSetting(catalog.PlacementRebalance, "false")
	c, n := s.run.cluster, s.run.nemesis
	var again func()
	again = func() {
		key := n.randomSplitKey()
		s.When(func() bool {
			leader, state := c.leaderOf(c.shardOf(key))
			return leader != nil && !state.Descriptor.IsJoint() && len(state.Descriptor.Replicas) == replicationFactor
		}, func() {
			id := c.shardOf(key)
			leader, state := c.leaderOf(id)
			late, other, spare := s.roles(leader, &state.Descriptor)
			if late == nil || spare == nil {
				s.After(500*time.Millisecond, again)
				return
			}
			s.event("%s does not hear of the split of shard %d", late.Name, id)
			c.net.Block(leader.Name, late.Name)
			c.net.Block(late.Name, leader.Name)
			(&splitter{nemesis: n, key: key}).schedule()
			over := func() {
				c.net.Unblock(leader.Name, late.Name)
				c.net.Unblock(late.Name, leader.Name)
			}
			s.When(func() bool {
				right := c.shardOf(key)
				if right == id {
					return false
				}
				if leads, _ := c.leaderOf(right); leads != other {
					s.maybeTransferLeader(right, other)
					return false
				}
				return true
			}, func() {
				(&mover{nemesis: n, shard: c.shardOf(key), source: late, target: spare, done: func() {
					s.After(300*time.Millisecond, over)
					s.After(time.Second, again)
				}}).schedule()
			})
		})
	}
	again()
}

// splitsDuringGC splits shards while GC removes old versions.
func splitsDuringGC(s *Scenario) {
	n := s.run.nemesis
	s.Every(700*time.Millisecond, func() { (&splitter{nemesis: n, key: n.randomSplitKey()}).schedule() })
}

// isolate blocks the links between a node and all others for d.
func (s *Scenario) isolate(n *Node, d time.Duration) {
	for _, o := range s.run.cluster.nodes {
		if o != n {
			s.Partition(o.Name, n.Name, d)
		}
	}
}

// maybeTransferLeader transfers the leadership of a shard to a node, with a small probability.
func (s *Scenario) maybeTransferLeader(id shard.ID, target *Node) {
	source, state := s.run.cluster.leaderOf(id)
	m, here := state.Descriptor.ReplicaOn(target.ID)
	if source == nil || source == target || !here || !s.run.loop.chance(10) {
		return
	}
	s.event("transfer shard %d from %s to %s", id, source.Name, target.Name)
	r, _ := source.store().Replica(id)
	r.Group().TransferLeader(m.ID, func(error) {})
}

// roles returns two nodes with a replica of a shard, other than its leader, and one without.
func (s *Scenario) roles(leader *Node, d *shard.Descriptor) (one, other, spare *Node) {
	for _, node := range s.run.cluster.nodes {
		switch _, here := d.ReplicaOn(node.ID); {
		case node == leader:
		case !here:
			spare = node
		case one == nil:
			one = node
		default:
			other = node
		}
	}
	return one, other, spare
}
