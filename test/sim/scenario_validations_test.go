package sim

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// These scenarios race transactions with the writes of keys that they only read (replica/validate.go). The checks at the
// end of a run find what a transaction has missed.
var validationScenarios = addScripts(map[string]scripted{
	"ValidationRacesAPut":         validating(func(v *validations) { v.race(v.put) }),
	"ValidationRacesATransaction": validating(func(v *validations) { v.race(v.putByPart) }),
	"ValidationIsRepeated":        validating((*validations).getsAnotherRevision),
	"ValidationKeepsAFence":       validating((*validations).keepsAFence),
	"ValidationOfALostShard":      {validationOfALostShard, fiveIdleNodes},
	"ValidationsWhileShardsChange": {validationsWhileShardsChange, func(cfg *Config) {
		cfg.Readers, cfg.Workload.Clients, cfg.Workload.Watchers = true, 4, 1
		cfg.Workload.Transactions, cfg.Workload.LeaseInterval = 20, 50*time.Millisecond
	}},
})

func TestValidationScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, validationScenarios)
}

// validations has three shards, each led by the node with its index. The transactions are decided in the first one.
type validations struct {
	distant
	*Workload
	own, read, third [][]byte // the keys of the shards
	running          int
}

func validating(story func(*validations)) scripted {
	const roundTrip = 2 * ms
	return scripted{func(s *Script) {
		c := s.run.cluster
		v := &validations{distant: distant{Script: s, roundTrip: roundTrip, nodes: c.nodes}, Workload: s.run.workload}
		v.own, v.read, v.third = s.keysByShard()
		s.untilRegistered()
		s.Sleep(time.Second)
		v.gather(c.nodes[[]int{0, 2}[s.run.cfg.Seed%2]]) // the oracle
		for i, keys := range [][][]byte{v.own, v.read, v.third} {
			v.lead(c.shardOf(keys[0]), c.nodes[i])
		}
		s.Fill(shard.UserSpan())
		for _, wc := range v.clients { // they learn the leaders
			v.start(wc, v.putsOf(v.read[0]))
			v.start(wc, v.putsOf(v.third[0]))
			v.start(wc, v.putsOf(v.own[0]))
			v.settle()
		}
		story(v)
		c.setSetting(catalog.PlacementPaused, "false")
	}, func(cfg *Config) {
		noLoad(cfg)
		cfg.RoundTrip = func(int, int) time.Duration { return roundTrip }
	}}
}

// replicaStats returns the sums of the counters that these scenarios look at.
func (s *Script) replicaStats() (sum replica.Stats) {
	for _, n := range s.run.cluster.nodes {
		if n.Serving() {
			x := n.store().Stats()
			sum.Validations, sum.ValidationsRefused = sum.Validations+x.Validations, sum.ValidationsRefused+x.ValidationsRefused
			sum.Reallocations += x.Reallocations
			sum.Reservations, sum.ReservationWaits = sum.Reservations+x.Reservations, sum.ReservationWaits+x.ReservationWaits
		}
	}
	return sum
}

func (v *validations) start(wc *workloadClient, cmd shard.Command) *MultiOp {
	v.running++
	return wc.runMultiOp(cmd, patientTimeout, 0, func() { v.running-- })
}

// settle returns when all operations have, and their parts have ended.
func (v *validations) settle() {
	v.Until("all operations return", func() bool { return v.running == 0 })
	v.Sleep(120 * ms)
}

// readerOf returns a transaction that gets some keys, and writes one.
func (w *Workload) readerOf(written []byte, read ...[]byte) shard.Command {
	cmd := w.putsOf(written)
	for _, key := range read {
		cmd.Then = slices.Insert(cmd.Then, 0, shard.BatchOp{Kind: shard.KindGet, Key: key})
	}
	return cmd
}

func (v *validations) put(key []byte) { v.start(v.clients[1], v.putsOf(key)) }

func (v *validations) putByPart(key []byte) { v.start(v.clients[1], v.putsOf(v.third[0], key)) }

// race begins a transaction at each moment from before a write of what it reads until after that.
func (v *validations) race(write func(key []byte)) {
	key := v.read[1]
	span := shard.Span{Start: v.read[0], End: append(bytes.Clone(v.read[2]), 0)}
	for i := range 90 {
		cmd := v.readerOf(v.own[0], key)
		switch i % 3 {
		case 1:
			cmd.Then[0] = shard.BatchOp{Kind: shard.KindScan, Key: span.Start, End: span.End, Limit: 2}
		case 2:
			cmd = v.putsOf(v.own[0])
			cmd.Compares = []shard.Compare{{Kind: shard.CompareUnchanged, Key: span.Start, End: span.End,
				Revision: v.observed.newestRevision()}}
			cmd.Else = v.putsOf(v.own[1]).Then
		}
		v.After(2*v.roundTrip, func() { write(key) })
		v.Sleep(time.Duration(i) * v.roundTrip / 12)
		v.start(v.clients[0], cmd)
		v.Sleep(2 * v.roundTrip)
		v.settle()
	}
	stats := v.replicaStats()
	v.Require(stats.Validations > 0 && stats.ValidationsRefused > 0, "%d validations, and %d refused",
		stats.Validations, stats.ValidationsRefused)
}

// getsAnotherRevision lets a later transaction overtake a decision in its log, while the validation waits for a paused
// node. That node then writes the key, before the decision has its next revision.
func (v *validations) getsAnotherRevision() {
	for i := range 8 {
		v.Pause(v.nodes[1], 60*ms)
		v.start(v.clients[0], v.readerOf(v.own[0], v.read[0]))
		v.Sleep(3 * v.roundTrip)
		overtaking := v.start(v.clients[1], v.putsOf(v.third[0], v.own[1]))
		v.Until("a later transaction is decided", func() bool { return overtaking.Outcome != pending })
		v.clients[1].get(v.own[1], patientTimeout, func(error) {}) // ends its part at once
		v.Sleep(time.Duration(i) * ms)
		v.put(v.read[0])
		v.settle()
	}
	v.Require(v.replicaStats().Reallocations > 0, "no decision has needed another revision")
}

// keepsAFence takes a lock from a transaction that has its revision, and then reads what that writes.
func (v *validations) keepsAFence() {
	data, lock, fenced := v.own[0], v.third[1], 0
	for i := range 12 {
		v.Pause(v.nodes[1], 60*ms)
		guarded := v.start(v.clients[0], v.readerOf(data, lock, v.read[0]))
		v.Sleep(time.Duration(i) * v.roundTrip / 2)
		taken := v.start(v.clients[1], v.putsOf(lock))
		v.Until("the lock is taken", func() bool { return taken.Outcome != pending })
		wasPending := guarded.Outcome == pending
		v.running++
		if i%2 == 0 {
			v.clients[1].get(data, patientTimeout, func(error) { v.running-- })
		} else {
			v.clients[1].scan(shard.Command{Kind: shard.KindScan, Start: data}, patientTimeout, func() { v.running-- })
		}
		v.settle()
		if wasPending && guarded.Result.Revision < taken.Result.Revision {
			fenced++
		}
	}
	v.Require(fenced > 0, "no lock was taken from a transaction")
}

// validationOfALostShard keeps sending transactions that read a shard without a quorum. That holds up the puts to their
// anchor's shard once.
func validationOfALostShard(s *Script) {
	w, l := s.run.workload, s.run.cluster.loop
	lost, own, _ := s.keysByShard()
	doomed := s.separate(lost[0], own[0])
	s.run.cluster.setSetting(catalog.PlacementPaused, "true") // each new leader would wait once
	defer s.run.cluster.setSetting(catalog.PlacementPaused, "false")
	s.Sleep(time.Second)
	const outage = 8 * time.Second
	s.crashFor(doomed, outage)
	began, puts, slow := l.now, 0, 0
	for s.Sleep(3 * time.Second); l.now < began+outage-time.Second; puts++ { // the other shards have leaders again
		if puts%4 == 1 {
			w.clients[0].runMultiOp(w.readerOf(own[0], lost[0]), patientTimeout, 0, func() {})
			s.Sleep(10 * ms)
		}
		sent, put := l.now, w.clients[1].runMultiOp(w.putsOf(own[puts%2]), patientTimeout, 0, func() {})
		s.Until("a put returns", func() bool { return put.Outcome != pending })
		if puts > 0 && (put.Outcome != done || l.now-sent > 70*ms) {
			s.event("a put has taken %v", l.now-sent)
			slow++
		}
		s.Sleep(20 * ms)
	}
	s.Require(puts > 30 && slow == 1, "a lost shard holds up %d of %d puts to another one", slow, puts)
}

func validationsWhileShardsChange(s *Script) {
	s.Every(200*ms, func() {
		all := s.run.cluster.shards()
		s.TransferLeader(all[s.run.loop.rand.IntN(len(all))].ID, s.otherNode())
	})
	mergeAndSplitAll(s)
	stats := s.replicaStats()
	s.Require(stats.Validations > 20 && stats.ValidationsRefused > 0, "%d validations, and %d refused",
		stats.Validations, stats.ValidationsRefused)
}

// validationsThroughUpgrade has the transactions from the start. None is validated while a node may be old.
func validationsThroughUpgrade(u upgrade) {
	for _, n := range u.nodes {
		u.roll(newBinary, n)
		u.Sleep(500 * ms)
		stats := u.replicaStats()
		u.Require(stats.Validations+stats.ValidationsRefused == 0, "a transaction is validated before the finalization")
	}
	u.finalize()
	u.Until("transactions are validated", func() bool { return u.replicaStats().Validations > 50 })
}
