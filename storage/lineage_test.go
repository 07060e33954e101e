package storage

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

func TestLineageContains(t *testing.T) {
	l := Lineage{{Incarnation: 5, Nonce: 55, Position: 100}, {Incarnation: 6, Nonce: 66, Position: 200}, {Incarnation: 7, Nonce: 77, Position: 900}}
	for name, c := range map[string]struct {
		mark Mark
		want bool
	}{
		"where an incarnation ended":               {Mark{6, 66, 900}, true},
		"beyond the end of the last incarnation":   {Mark{6, 66, 901}, false},
		"later starts have written as much again":  {Mark{5, 55, 201}, false},
		"another start from a copy":                {Mark{6, 67, 200}, false},
		"the incarnation just before the lineage":  {Mark{4, 0, 100}, true},
		"beyond the end of that incarnation":       {Mark{4, 0, 101}, false},
		"before the lineage, so nothing is known":  {Mark{3, 33, 5000}, true},
		"no mark, so there is nothing to disprove": {Mark{}, true},
	} {
		if got := l.Contains(c.mark); got != c.want {
			t.Errorf("%s: Contains(%+v) = %v", name, c.mark, got)
		}
	}
}

func TestLineageKeepsTheLastStarts(t *testing.T) {
	e := open(t, Config{InitialVersion: v1})
	start := func(incarnation uint64) Lineage {
		commit(t, e, func(b *Batch) {
			if err := e.StageStart(b, incarnation); err != nil {
				t.Fatal(err)
			}
		})
		l, err := e.Lineage()
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	if l := start(1); l != nil {
		t.Fatalf("a store of version 1 has the lineage %+v", l)
	}
	active := make(chan struct{})
	if err := errors.Join(e.RaiseMinimum(clusterversion.V3), e.RaiseActive(clusterversion.V3, func() { close(active) })); err != nil {
		t.Fatal(err)
	}
	<-active
	var l Lineage
	for i := range uint64(100) {
		l = start(i + 1)
	}
	if len(l) != lineageStartsMax || l[0].Incarnation != 101-lineageStartsMax || l[len(l)-1] != (Mark{100, l.Nonce(100), e.OpenedPosition()}) {
		t.Errorf("%+v", l)
	}
}

func TestCondemnedStoreStaysRefused(t *testing.T) {
	cfg := Config{Dir: "store", FS: vfs.NewMem()}
	change := func(cfg Config, change func(*Engine) error) {
		t.Helper()
		e, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(change(e), e.Close()); err != nil {
			t.Fatal(err)
		}
	}
	change(cfg, func(e *Engine) error { return errors.Join(e.Condemn("first reason"), e.Condemn("second reason")) })
	for range 2 {
		if _, err := Open(cfg); !errors.Is(err, ErrCondemned) || !strings.HasSuffix(err.Error(), ": first reason") {
			t.Fatal(err)
		}
	}
	accepting := cfg
	accepting.AcceptLoss = true
	change(accepting, (*Engine).Pardon)
	change(cfg, (*Engine).Pardon)
}

// A command that reads a stopped store replays its journal, and so does a start that fails.
func TestReplayDoesNotHideThatAStoreWentBack(t *testing.T) {
	s := newJournalStore(t, clusterversion.Oldest, 20, 1<<20)
	commit(t, s.e, func(b *Batch) { b.PutIdentity(Identity{Cluster: [16]byte{1}, Node: 1, Incarnation: 4}) })
	s.round(s.replicas, 1)
	image := Config{FS: s.crashed()}
	kept := Mark{Incarnation: 4, Position: s.e.SyncedPosition()}
	s.round(s.replicas, 1)
	s.must(s.e.syncWAL())
	lost := Mark{Incarnation: 4, Position: s.e.SyncedPosition()}

	closeEngine(t, open(t, image))
	for incarnation := uint64(5); incarnation <= 6; incarnation++ {
		e := open(t, image)
		commit(t, e, func(b *Batch) { s.must(e.StageStart(b, incarnation)) })
		s.must(e.syncWAL())
		l, err := e.Lineage()
		if err != nil || !l.Contains(kept) || l.Contains(lost) {
			t.Fatalf("lineage %+v, %v; want it to contain %+v, and not %+v", l, err, kept, lost)
		}
		kept = Mark{Incarnation: incarnation, Nonce: l.Nonce(incarnation), Position: e.SyncedPosition()}
		closeEngine(t, e)
	}
}
