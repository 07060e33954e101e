package sim

import (
	"bytes"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var reservationScenarios = addScripts(map[string]scripted{
	"SlowTransactionsBesidePuts":         {slowTransactionsWin(false), noLoad},
	"SlowTransactionsBesideTransactions": {slowTransactionsWin(true), noLoad},
	"ReservationsWhileShardsChange": {reservationsWhileShardsChange, func(cfg *Config) {
		cfg.Workload.Clients, cfg.Workload.Watchers = 4, 1
		cfg.Workload.Transactions, cfg.Workload.LeaseInterval = 20, 50*time.Millisecond
	}},
})

func TestReservationScenarios(t *testing.T) {
	cputest.Long(t)
	runScripts(t, reservationScenarios)
}

// slowAttempt is an attempt of a client's Transact, whose function reads the key of the request and takes 100 ms.
func (s *Script) slowAttempt(wc *workloadClient, request shard.Command, written [][]byte, then func(committed bool)) {
	options := router.Options{Timeout: patientTimeout}
	end := func(committed bool) {
		request.Cancel = true
		wc.do(request, options, 0, func(shard.Result, error) { then(committed) })
	}
	commit := func(read shard.Result) {
		cmd := s.run.workload.putsOf(written...)
		cmd.Age, cmd.Compares = request.Age, []shard.Compare{{Kind: shard.CompareAbsent, Key: request.Key}}
		if read.Found {
			cmd.Compares[0].Kind, cmd.Compares[0].Revision = shard.CompareRevision, read.Revision
		}
		if cmd.GuardedKey() != nil { // the log may have it as a plain put
			s.run.checker.writes.guarded[multiOpName(&cmd)] = &cmd
		}
		var c *MultiOp
		c = wc.runMultiOp(cmd, patientTimeout, 0, func() { end(c != nil && c.Outcome == done && c.Result.Found) })
	}
	wc.do(request, options, 0, func(shard.Result, error) {
		get := shard.Command{Kind: shard.KindGet, Key: request.Key, AtNewest: true}
		wc.do(get, options, 0, func(res shard.Result, err error) {
			if err != nil {
				end(false)
				return
			}
			s.After(100*time.Millisecond, func() { commit(res) })
		})
	})
}

func (s *Script) reservationOf(key []byte, age shard.Revision) shard.Command {
	return shard.Command{Kind: shard.KindReserve, Key: key, Age: max(age, shard.InitialRevision),
		Reservation: shard.ReservationID(s.run.cluster.loop.rand.Uint64())}
}

// slowTransactionsWin lets slow transactions take turns on a key that is written 100 times a second. Some of their
// clients die. Transact makes two attempts before it reserves, so three are left of five.
func slowTransactionsWin(acrossShards bool) func(*Script) {
	return func(s *Script) {
		w, l := s.run.workload, s.run.cluster.loop
		below, middle, above := s.keysByShard()
		busy := middle[0]
		s.Fill(shard.UserSpan())
		var writes, commits, lost int
		var longest time.Duration
		stopped := false
		s.Every(10*time.Millisecond, func() {
			if stopped {
				return
			}
			keys := [][]byte{busy}
			if acrossShards && l.chance(200) {
				keys = [][][]byte{{below[1], busy}, {busy, above[1]}}[l.rand.IntN(2)]
			}
			began := l.now
			writes++
			w.clients[0].runMultiOp(w.putsOf(keys...), patientTimeout, 0, func() {
				writes, longest = writes-1, max(longest, l.now-began)
			})
		})
		for _, written := range [][][]byte{{busy}, {busy, above[0]}, {below[0], busy}, {above[0]}} {
			var attempt func(age shard.Revision, n int)
			begin := func() {
				age := w.observed.newestRevision()
				s.After(200*time.Millisecond, func() { attempt(age, 3) })
			}
			attempt = func(age shard.Revision, n int) {
				s.slowAttempt(w.clients[1], s.reservationOf(busy, age), written, func(committed bool) {
					switch {
					case stopped:
					case committed:
						commits++
						begin()
					case n == 5:
						lost++
					default:
						attempt(age, n+1)
					}
				})
			}
			begin()
		}
		s.Sleep(3 * time.Second)
		for range 3 {
			request := s.reservationOf(busy, w.observed.newestRevision())
			w.clients[1].do(request, router.Options{Timeout: patientTimeout}, 0, func(shard.Result, error) {})
		}
		s.Sleep(5 * time.Second)
		stopped = true
		s.Until("the writes end", func() bool { return writes == 0 })
		s.Require(lost == 0 && commits > 20, "slow transactions starve: %d commit, and %d do not", commits, lost)
		s.Require(longest > shard.ReservationTimeMax/2 && longest <= time.Second, "the longest write takes %v", longest)
	}
}

// reserveAtRandom lets the clients reserve keys and ranges of the workload, until stop returns how often they have
// committed. The checks at the end of the run cover those commits, and the writes that have waited.
func (s *Script) reserveAtRandom() (stop func() (commits int)) {
	w, l := s.run.workload, s.run.cluster.loop
	commits, stopped := 0, false
	for _, wc := range w.clients {
		var next func()
		next = func() {
			if stopped {
				return
			}
			i := l.rand.IntN(len(w.keys))
			request := s.reservationOf(w.keys[i], w.observed.newestRevision())
			if l.chance(300) {
				request.Start, request.End = w.keys[max(i-3, 0)], append(bytes.Clone(w.keys[min(i+3, len(w.keys)-1)]), 0)
			}
			s.slowAttempt(wc, request, [][]byte{w.keys[l.rand.IntN(len(w.keys))]}, func(committed bool) {
				if committed {
					commits++
				}
				s.After(l.between(0, 20*time.Millisecond), next)
			})
		}
		next()
	}
	return func() int {
		stopped = true
		return commits
	}
}

func reservationsWhileShardsChange(s *Script) {
	w, c, l := s.run.workload, s.run.cluster, s.run.cluster.loop
	stop := s.reserveAtRandom()
	mergeAndSplitAll(s)
	s.Every(50*time.Millisecond, func() { s.TransferLeader(c.shardOf(w.keys[l.rand.IntN(len(w.keys))]), s.otherNode()) })
	s.Sleep(time.Second)
	commits, waits := stop(), s.replicaStats().ReservationWaits
	s.Require(commits > 10 && waits > 10, "%d commits, and %d writes have waited", commits, waits)
}

func reservationsThroughUpgrade(u upgrade) {
	for _, n := range u.nodes {
		u.roll(newBinary, n)
	}
	stop := u.reserveAtRandom()
	u.Sleep(time.Second)
	u.Require(u.replicaStats().Reservations == 0, "a key is reserved before the finalization")
	u.finalize()
	u.Until("writes wait for reservations", func() bool { return u.replicaStats().ReservationWaits > 5 })
	stop()
}
