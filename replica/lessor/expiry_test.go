package lessor

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// outage lets some time pass without a leader, and begins the next term.
func (w *world) outage(d time.Duration) {
	w.follows = true
	w.MetaLeaderChanged()
	w.Advance(d)
	w.follows = false
	w.nextTerm()
}

func (w *world) isAlive(id shard.LeaseID) bool { return w.ask(shard.KindTimeToLive, id).err == nil }

func TestLeaseEndsHoweverOftenLeadersChange(t *testing.T) {
	for _, ttl := range []time.Duration{shard.LeaseTTLMin, 8 * time.Second, time.Minute, 10 * time.Minute} {
		for _, term := range []time.Duration{time.Second, 4 * time.Second, 50 * time.Second} {
			for keepAlives := range 3 {
				w := newWorld(0)
				w.grant(1, ttl)
				for range keepAlives {
					w.Advance(ttl / 3)
					w.ask(shard.KindKeepAlive, 1)
				}
				var led time.Duration
				for limit := ttl*8/7 + min(ttl/2, checkpointSilence) + grace + time.Second; w.isAlive(1) && led <= limit; {
					w.Advance(time.Second)
					if led += time.Second; led%term == 0 {
						w.outage(3 * time.Second)
					}
				}
				if w.isAlive(1) || led < ttl {
					t.Errorf("TTL %v, terms of %v, %d keep-alives: alive after %v with leaders: %v", ttl, term, keepAlives, led, w.isAlive(1))
				}
			}
		}
	}
}

// Holders renew at any time, writes of records are slow or lost with their term, and leaders change.
func TestNoLeaseEndsEarly(t *testing.T) {
	for seed := range uint64(200) {
		w, random := newWorld(0), rand.New(rand.NewPCG(seed, 0))
		ttls := []time.Duration{shard.LeaseTTLMin, 5 * time.Second, 20 * time.Second}
		promised := make([]time.Duration, len(ttls))
		type call struct {
			*answer
			lease int
			sent  time.Duration
		}
		var calls []call
		for i, ttl := range ttls {
			w.grant(shard.LeaseID(i+1), ttl)
			promised[i] = w.Now() + ttl
		}
		for range 300 {
			switch i := random.IntN(40); {
			case i < len(ttls):
				calls = append(calls, call{w.ask(shard.KindKeepAlive, shard.LeaseID(i+1)), i, w.Now()})
			case i < 6:
				w.outage(time.Duration(random.IntN(2)) * time.Second)
			case i < 8:
				w.writeErr = shard.ErrUndetermined
			case i < 16:
				w.writeErr = nil
			default:
				w.Advance(time.Duration(random.Int64N(int64(400 * time.Millisecond))))
			}
			for _, c := range calls {
				if c.err == nil && c.Leases[0].TTL != 0 {
					promised[c.lease] = max(promised[c.lease], c.sent+ttls[c.lease])
				}
			}
			for i, until := range promised {
				if at, ended := w.markedAt[shard.LeaseID(i+1)]; ended && at < until {
					t.Fatalf("seed %d: lease %d ends at %v, and was promised until %v", seed, i+1, at, until)
				}
			}
		}
	}
}

func TestHolderMayRenewAfterAnOutage(t *testing.T) {
	const ttl = 10 * time.Second
	for name, outage := range map[string]func(w *world){
		"no leader":  func(w *world) { w.outage(time.Hour) },
		"two terms":  func(w *world) { w.outage(time.Hour); w.Advance(tickInterval); w.outage(time.Hour) },
		"node stops": func(w *world) { w.paused += time.Hour },
		"no majority": func(w *world) {
			w.confirmDelay = time.Hour
			w.Advance(tickInterval * 3)
			w.confirmDelay = 0
			w.Advance(time.Hour)
		},
	} {
		w := newWorld(0)
		w.grant(1, ttl)
		w.ask(shard.KindKeepAlive, 1)
		w.Advance(ttl - tickInterval)
		outage(w)
		w.Advance(grace * 3 / 4)
		a := w.ask(shard.KindKeepAlive, 1)
		if a.err != nil || a.Leases[0].TTL != ttl {
			t.Errorf("%s: %+v", name, a)
		}
		if w.Advance(ttl + tickInterval); w.isAlive(1) {
			t.Errorf("%s: the lease does not end", name)
		}
	}
}

func TestWritesForLivingHoldersAreBounded(t *testing.T) {
	const leases, rounds = 2000, 5
	for ttl, writesMax := range map[time.Duration]int{10 * time.Second: 0, time.Minute: rounds * 3 * int(time.Second/earlyCheckpointGap+1)} {
		w := newWorld(0)
		q := &shard.LeaseRequest{}
		for id := range shard.LeaseID(leases) {
			w.grant(id+1, ttl)
			q.IDs = append(q.IDs, id+1)
		}
		w.Advance(grantCoverMax) // so that the first round writes "renewed"
		for round := range rounds + 1 {
			if w.serve(shard.Command{Kind: shard.KindKeepAlive, Leases: q}); round == 0 {
				w.writes = 0
			}
			w.Advance(ttl / 3)
		}
		if w.writes > writesMax || w.Stats().Leases != leases {
			t.Errorf("TTL %v: %d writes, %+v", ttl, w.writes, w.Stats())
		}
	}
}

func TestDueLeaseDoesNotWaitBehindAMassExpiry(t *testing.T) {
	const mass, lock = 20_000, 1 << 40
	for name, c := range map[string]struct {
		ttl       time.Duration
		keptAlive bool
		later     time.Duration // than the deadline of the first half of the others
	}{
		"after them":             {ttl: time.Minute, later: 200 * time.Millisecond},
		"amid them, another TTL": {ttl: 10 * time.Second, later: time.Millisecond},
		"amid them, kept alive":  {ttl: time.Minute, keptAlive: true, later: time.Millisecond},
	} {
		w := newWorld(0)
		w.After(time.Minute+c.later-c.ttl, func() {
			w.Serve(w.number, shard.Command{Kind: shard.KindGrant, Leases: &shard.LeaseRequest{ID: lock, TTL: c.ttl}}, shard.Voucher{}, func(shard.LeaseResult, error) {
				if c.keptAlive {
					w.Serve(w.number, shard.Command{Kind: shard.KindKeepAlive, Leases: &shard.LeaseRequest{IDs: []shard.LeaseID{lock}}}, shard.Voucher{}, func(shard.LeaseResult, error) {})
				}
			})
		})
		for id := range shard.LeaseID(mass) {
			if w.grant(id+1, time.Minute); id == mass/2 {
				w.Advance(2 * time.Millisecond)
			}
		}
		w.Advance(time.Minute + c.later + 2*tickInterval)
		if _, ended := w.markedAt[lock]; !ended || w.Stats().Leases < mass/2 {
			t.Errorf("%s: ended: %v, %+v", name, ended, w.Stats())
		}
	}
}

// The keep-alive is in time, and waits behind the confirmation for another lease's expiry.
func TestWaitingKeepAliveSavesItsLease(t *testing.T) {
	const ttl = 10 * time.Second
	w := newWorld(0)
	w.grant(1, ttl)
	w.grant(2, ttl+3*tickInterval)
	w.confirmDelay = 6 * tickInterval
	w.Advance(ttl + 2*tickInterval)
	a := w.ask(shard.KindKeepAlive, 2)
	w.Advance(3 * time.Second)
	if _, ended := w.markedAt[1]; !ended || a.err != nil || a.Leases[0].TTL == 0 {
		t.Errorf("the due lease has ended: %v; the other one's keep-alive: %+v", ended, a)
	}
}

func TestRecoveryGivesEveryLeaseItsWholeTTL(t *testing.T) {
	const ttl, leases = time.Minute, 1500
	w := newWorld(0)
	for id := range shard.LeaseID(leases) {
		w.grant(id+1, ttl)
	}
	w.Advance(ttl - 10*time.Second) // the lost replicas may know of keep-alives
	w.recovered = true
	w.nextTerm()
	w.recovered = false
	w.nextTerm() // the shard has voters again
	if w.Advance(ttl - 1); len(w.markedAt) > 0 {
		t.Errorf("%d leases have ended early", len(w.markedAt))
	}
	if w.Advance(time.Second); len(w.markedAt) != leases {
		t.Errorf("only %d leases have ended", len(w.markedAt))
	}
}

func TestLockDoesNotWaitBehindAMassExpiryOfTheNextTerm(t *testing.T) {
	const mass, lock, ttl = 6000, 1 << 40, time.Minute
	w := newWorld(0)
	for id := range shard.LeaseID(mass) {
		if w.grant(id+1, ttl); id == mass/2 {
			w.Advance(time.Millisecond)
			w.grant(lock, ttl)
			w.ask(shard.KindKeepAlive, lock)
			w.Advance(time.Millisecond)
		}
	}
	w.Advance(ttl - 10*time.Second) // past the checkpoint
	w.nextTerm()
	for w.Stats().Expired < 2*endingMax {
		w.Advance(tickInterval)
	}
	if _, ended := w.markedAt[lock]; !ended {
		t.Errorf("the lock waits: %+v", w.Stats())
	}
}

func TestHandoversCostASharedLeaseNoTime(t *testing.T) {
	const ttl = 80 * time.Second
	w := newWorld(0)
	id, due := w.grantShared(ttl), w.Now()+ttl
	for _, term := range []time.Duration{time.Minute, 19500 * time.Millisecond} {
		w.Advance(term)
		w.SaveClock(func() { w.number++; w.MetaLeaderChanged() })
	}
	if w.Advance(time.Minute); w.markedAt[id] < due || w.markedAt[id] > due+tickInterval {
		t.Errorf("the lease was due at %v, and has ended at %v", due, w.markedAt[id])
	}
}

func TestSaveClockAlwaysReturns(t *testing.T) {
	w, calls := newWorld(0), 0
	w.SaveClock(func() { calls++ })
	if w.Advance(0); calls != 1 || w.writes > 0 {
		t.Errorf("without leases: %d calls, %d writes", calls, w.writes)
	}
	w.grant(1, time.Hour)
	w.writeErr = shard.ErrBusy
	w.SaveClock(func() { calls++ })
	for range 2 {
		if w.Advance(saveClockTimeout); calls != 2 {
			t.Errorf("%d calls while writes return %v", calls, w.writeErr)
		}
		w.writeErr = nil
	}
}

func TestKeepAliveRightAfterAGrantWritesNothing(t *testing.T) {
	const ttl = 20 * time.Second
	for _, c := range []struct {
		version clusterversion.Version
		after   time.Duration
		writes  int
	}{
		{clusterversion.V16, grantCoverMax - time.Millisecond, 0},
		{clusterversion.V16, grantCoverMax, 1},
		{clusterversion.V15, 0, 1},
	} {
		w := newWorld(0)
		w.Lessor.cfg.Gate = gateAt(c.version)
		w.grant(1, ttl)
		w.Advance(c.after)
		before, sent := w.writes, w.Now()
		if a := w.ask(shard.KindKeepAlive, 1); a.err != nil || a.Leases[0].TTL != ttl || w.writes-before != c.writes {
			t.Errorf("%+v: %+v after %d writes", c, a, w.writes-before)
		}
		w.Advance(time.Second)
		w.SaveClock(func() {}) // so that the change of leader loses no time
		w.Advance(0)
		w.nextTerm()
		if left := w.ask(shard.KindTimeToLive, 1).Leases[0].Remaining; w.Now()+left < sent+ttl {
			t.Errorf("%+v: the next leader ends the lease %v after its keep-alive", c, w.Now()+left-sent)
		}
		if w.Advance(ttl + time.Second); w.markedAt[1] < sent+ttl {
			t.Errorf("%+v: the lease ends %v after its keep-alive", c, w.markedAt[1]-sent)
		}
	}
}
