package lessor

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// follow gives the lessor a restore whose phase the test sets.
func (w *world) follow(phase *catalog.RestorePhase) {
	w.cfg.Restore = func() catalog.RestorePhase { return *phase }
}

func (w *world) importLease(t *testing.T, g Grant) {
	c, err := g.Import()
	if err != nil {
		t.Fatal(err)
	}
	w.records[string(c.Key)] = c.Value
}

func TestNoLeaseEndsInARestore(t *testing.T) {
	const ttl = 10 * time.Second
	for _, newLeader := range []bool{false, true} {
		w, phase := newWorld(0), catalog.RestoreNone
		w.follow(&phase)
		w.ask(shard.KindDeadLeases, 1)
		phase = catalog.RestoreBeginning
		if a := w.ask(shard.KindGrant, 2); a.err != shard.ErrRestoring {
			t.Fatalf("an early grant: %v", a.err)
		}
		phase = catalog.RestoreLoading
		w.importLease(t, Grant{ID: 1, TTL: ttl, Owner: "ann"})
		w.keys = []shard.LeasedKey{{Lease: 1, Key: shard.UserKey([]byte("a"))}, {Lease: 3, Key: shard.UserKey([]byte("b"))}}
		if newLeader {
			w.nextTerm()
		}
		for _, phase = range []catalog.RestorePhase{catalog.RestoreLoading, catalog.RestoreEnding} {
			w.ask(shard.KindEndOrphans, 3)
			w.ask(shard.KindRevoke, 1)
			w.Advance(3 * ttl)
		}
		phase = catalog.RestoreFinished
		w.Advance(ttl - 1)
		if len(w.keys) != 2 || w.Stats().Leases != 1 || w.term.leases[1].owner != "ann" {
			t.Fatalf("new leader %v: before the TTL has passed, %d keys and %d leases are left", newLeader, len(w.keys), w.Stats().Leases)
		}
		w.Advance(time.Second)
		if len(w.keys) != 1 || w.Pending() > 0 {
			t.Errorf("new leader %v: afterwards, %d keys and %d timers are left", newLeader, len(w.keys), w.Pending())
		}
	}
}

func TestLeaderElectedWhileARestoreBeginsGetsItsLeases(t *testing.T) {
	w, phase := newWorld(0), catalog.RestoreBeginning
	w.follow(&phase)
	if a := w.ask(shard.KindDeadLeases, 1); a.err != shard.ErrRestoring {
		t.Fatalf("the restore's question: %v", a.err)
	}
	w.nextTerm()
	w.Advance(restorePoll)
	phase = catalog.RestoreLoading
	w.importLease(t, Grant{ID: 1, TTL: time.Hour})
	phase = catalog.RestoreFinished
	w.Advance(restorePoll)
	if a := w.ask(shard.KindKeepAlive, 1); a.err != nil || a.Leases[0].TTL != time.Hour {
		t.Errorf("the restored lease: %+v", a)
	}
}

func TestLessorWithLeasesIgnoresABeginningRestore(t *testing.T) {
	w, phase := newWorld(0), catalog.RestoreNone
	w.follow(&phase)
	w.grant(1, time.Hour)
	phase = catalog.RestoreBeginning
	for range 2 {
		if a := w.ask(shard.KindKeepAlive, 1); a.err != nil || a.Leases[0].TTL != time.Hour {
			t.Errorf("%+v", a)
		}
		w.nextTerm()
	}
}

func TestRestoreEndsWhileTheRecordsAreRead(t *testing.T) {
	w, looks := newWorld(0), 0
	w.cfg.Restore = func() catalog.RestorePhase {
		if looks++; looks == 1 {
			return catalog.RestoreLoading
		}
		if looks == 2 {
			w.importLease(t, Grant{ID: 1, TTL: time.Hour})
		}
		return catalog.RestoreFinished
	}
	w.nextTerm()
	w.Advance(restorePoll)
	if a := w.ask(shard.KindTimeToLive, 1); a.err != nil {
		t.Error(a.err)
	}
}

func FuzzDecodeGrants(f *testing.F) {
	seed, _ := Grant{ID: 5, TTL: time.Hour, Owner: "ann"}.Import()
	f.Add(seed.Key, seed.Value)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		res := shard.Result{Rows: []shard.Row{{Key: key, Value: value}}}
		page, _, pageErr := decodePage(res)
		grants, _, err := DecodeGrants(res)
		if all, _, allErr := DecodeAllGrants(res); (allErr == nil) != (err == nil) || len(all) < len(grants) {
			t.Errorf("with those that end: %+v, %v", all, allErr)
		}
		if (err == nil) != (pageErr == nil) || len(grants) > len(page) || len(grants) == 1 && (page[0].ending || grants[0].ID == clockID) {
			t.Errorf("%+v, %v from %+v, %v", grants, err, page, pageErr)
		}
	})
}
