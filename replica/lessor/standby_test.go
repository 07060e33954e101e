package lessor

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func TestFenceSuspendsALessorWithLeases(t *testing.T) {
	w, fenced := newWorld(0), false
	w.cfg.Standby = func() bool { return fenced }
	w.importLease(t, Grant{ID: 1, TTL: time.Minute})
	for _, want := range []error{nil, shard.ErrStandby, nil} {
		fenced = want != nil
		if fenced {
			w.cfg.RoleChanges.Add(1)
			w.Advance(2 * time.Minute)
		}
		if a := w.ask(shard.KindKeepAlive, 1); a.err != want || (want == nil && a.Leases[0].TTL != time.Minute) {
			t.Errorf("%+v, want %v", a, want)
		}
	}
}

// afterRead is a meta shard that changes right after each command.
type afterRead struct {
	*world
	change func()
}

func (m afterRead) Execute(term uint64, c *shard.Command, done func(shard.Result, error)) {
	m.world.Execute(term, c, done)
	m.change()
}

func TestRecordsFromBeforeAPromotionAreReadAgain(t *testing.T) {
	w, standby := newWorld(0), true
	meta := afterRead{w, func() {
		w.importLease(t, Grant{ID: 1, TTL: time.Hour})
		standby = false
	}}
	w.cfg.Standby, w.cfg.Meta = func() bool { return standby }, func() (Meta, bool) { return meta, true }
	w.MetaLeaderChanged()
	w.Advance(restorePoll)
	if a := w.ask(shard.KindKeepAlive, 1); a.err != nil || a.Leases[0].TTL != time.Hour {
		t.Errorf("the last lease of the source: %+v", a)
	}
}
