package sim

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// site is one of two clusters on a loop.
type site struct {
	*run
	name    string
	record  *pb.Record        // the last one in the log
	written map[string][]byte // what package keeper has written and not removed
	sent    []shard.Command   // by package keeper; each may arrive again at any time
}

func (s *site) watch(span shard.Span, after, progress shard.Revision) *watcher {
	x := s.workload.clients[0].watch(router.WatchOptions{Span: span, After: after}, func() {})
	x.requestProgress(progress)
	return x
}

func (s *site) losePower() {
	for _, n := range s.cluster.nodes {
		n.Crash(false, 0)
		n.Start()
	}
}

func (s *site) sendLate() {
	if n := s.nemesis.randomNode(); n.Serving() && len(s.sent) > 0 && !s.nemesis.stopped {
		n.node.Router().Do(s.sent[s.loop.rand.IntN(len(s.sent))], time.Second, func(shard.Result, error) {})
	}
}

// clusterPair is the run's cluster and a second one, which is founded as its standby.
type clusterPair struct {
	*Script
	source, standby *site          // a planned promotion exchanges them
	kills           map[string]int // by step (keeperCluster.Do); nil: no process is killed
	powerFails      bool           // the second kill at each step crashes the whole cluster
	punctual        bool           // no command arrives late
	stops           []func()       // of the processes in the background
	pins            *pins.Set      // by which package keeper stages rows; placement does not know them
	requests        uint64         // of Advance, so far
	// beforeSend, if it is not nil, runs before each write of package keeper. These then go one by one, the last first.
	beforeSend func(shard.Command)
}

// withStandby returns a script that runs body, and then checks the second cluster as a run does the first.
func withStandby(body func(*clusterPair)) func(*Script) {
	return func(s *Script) {
		cfg := s.run.cfg
		cfg.standby, cfg.UserShards = true, 2
		cfg.Ignore = func(err error) bool { s.run.checker.check(err); return s.run.checker.violation == nil }
		second, err := newRunOn(s.run.loop, cfg)
		s.Require(err == nil, "creating the standby: %v", err)
		defer second.close()
		second.checker.writes.model = s.run.checker.writes.model
		second.checker.writes.byValue = s.run.checker.writes.byValue
		second.cluster.Start()
		second.cluster.configureGC(cfg.Duration)
		second.cluster.runDigestChecks()
		second.workload.valuesMade = 1_000_000

		x := &clusterPair{Script: s}
		defer x.stopProcesses()
		x.source, x.standby = x.newSite("A", s.run, pb.State_SERVING), x.newSite("B", second, pb.State_EMPTY)
		s.Fill(shard.UserSpan())
		body(x)
		x.stopProcesses()
		x.finish(second)
	}
}

func (x *clusterPair) newSite(name string, r *run, state pb.State) *site {
	s := &site{run: r, name: name, record: &pb.Record{State: state}, written: make(map[string][]byte)}
	r.nemesis.splitInterval = time.Second
	r.checker.onWriteIf = func(key, value []byte) {
		switch {
		case bytes.Equal(key, standbykeeper.RecordKey()):
			x.recordWritten(s, value)
		case len(value) == 0:
			delete(s.written, string(key))
		default:
			s.written[string(key)] = bytes.Clone(value)
		}
	}
	x.Every(30*time.Millisecond, func() {
		if !x.punctual {
			s.sendLate()
		}
	})
	return s
}

func (x *clusterPair) recordWritten(s *site, value []byte) {
	r, err := standbykeeper.Decode(value)
	s.checker.check(err)
	x.event("%s is %s: role %d, attempt %d, position %d, target %d, floor %d, pieces %v", s.name, standbykeeper.StateName(r),
		r.RoleNumber, r.Attempt, r.Position.GetRevision(), r.Target.GetRevision(), r.Floor,
		[]uint64{r.Dropped, r.Replayed, r.Sealed, r.Staged})
	before := s.record
	s.record = r
	switch {
	case r.Floor == lossJump && before.Floor != lossJump:
		s.forgetAbove(shard.Revision(r.Position.Revision))
	case x.standby.record.Floor == lossJump:
	case x.source.record.State == pb.State_SERVING && x.standby.record.State == pb.State_SERVING:
		s.checker.Fail("two clusters serve")
	case standbykeeper.Mode(r) == role.Following && !r.AssignOracle:
		s.workload.observed.recordRevision(shard.Revision(r.Position.Revision))
	}
}

// shareHistory starts the standby's clients. From now on both clusters must look like one: all writes have one order,
// no read misses an acknowledged write of either, and no lease ends in one that the other has kept alive.
func (x *clusterPair) shareHistory() {
	a, b := &x.source.checker.writes, &x.standby.checker.writes
	b.byRevision, b.deletes, b.multiOps, b.noOps = a.byRevision, a.deletes, a.multiOps, a.noOps
	b.leases.lives, b.leases.revokes = a.leases.lives, a.leases.revokes
	x.standby.workload.history = x.source.workload.history
	x.standby.workload.Start()
}

// forgetAbove gives a standby that accepts a loss its own model and history, which begin with the state at a revision.
func (s *site) forgetAbove(position shard.Revision) {
	l, w := &s.checker.writes, s.workload
	source := l.model
	l.model = &model{keys: slices.Clone(source.keys), versions: make(map[string][]version)}
	var puts []*Op
	for _, key := range source.keys {
		all := source.versions[key]
		l.model.versions[key] = slices.Clone(all[:countUpTo(all, position)])
		if v := source.get(key, position); v.found {
			put := &Op{Kind: shard.KindPut, Value: v.value, Revision: v.revision}
			puts = append(puts, w.clients[0].begin(put, []byte(key)))
		}
	}
	for _, put := range puts {
		put.Call = puts[0].Call // as in a batch, for they may share a revision
		w.history.End(put, done)
	}
	for _, key := range slices.Sorted(maps.Keys(s.written)) {
		if put := (shard.Command{Key: []byte(key), Value: s.written[key]}); leaseOfRecord(put.Key) != 0 {
			ending := put.Value[1]&leaseRecordEnding != 0
			s.checker.check(l.leases.applyRecord(&put, l.model, s.loop.fastestNow(), ending))
		}
	}
}

// finish needs a first cluster that serves.
func (x *clusterPair) finish(second *run) {
	x.run.workload.Stop()
	x.run.nemesis.Stop()
	phases := []func() error{second.converge, x.run.converge}
	if standbykeeper.Serves(x.standby.record) {
		phases = append(phases, second.readBack)
	}
	for _, phase := range append(phases, second.check) {
		err := errors.Join(phase(), second.checker.Err())
		x.Require(err == nil, "at the end: %v", err)
	}
	for _, s := range []*site{x.source, x.standby} {
		maps.DeleteFunc(s.written, func(key string, _ []byte) bool { return leaseOfRecord([]byte(key)) != 0 })
		x.Require(uint64(len(s.written)) == s.record.Staged-s.record.Dropped, "%s has leaked pieces", s.name)
	}
}

func (x *clusterPair) process(s *Script) *standbyProcess {
	return &standbyProcess{Script: s, pair: x, source: x.source, standby: x.standby}
}

// complete starts one process after the other, until one has run body without an error.
func (x *clusterPair) complete(body func(*standbyProcess)) {
	for x.process(x.Script).try(body) != nil {
		x.Sleep(x.run.loop.between(time.Millisecond, 20*time.Millisecond))
	}
}

// repeat runs body in the background again and again, until stopProcesses.
func (x *clusterPair) repeat(pauseMax time.Duration, body func(*standbyProcess)) {
	x.stops = append(x.stops, x.Go(func(s *Script) {
		for {
			s.Sleep(x.run.loop.between(0, pauseMax))
			_ = x.process(s).try(body) // it is in the trace
		}
	}))
}

func (x *clusterPair) stopProcesses() {
	for _, stop := range x.stops {
		stop()
	}
	x.stops = nil
}

// scriptOf returns the script's steps for either cluster.
func (x *clusterPair) scriptOf(s *site) *Script {
	return &Script{Scenario: &Scenario{s.run}, yield: x.yield}
}
