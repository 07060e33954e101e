package clusterversion

import (
	"errors"
	"strings"
	"testing"
)

func TestVersionsAscend(t *testing.T) {
	for i, e := range All {
		if e.Release == "" || len(e.Changes) == 0 && e.Version != Newest || e.Version >= ForTests {
			t.Errorf("incomplete entry %+v", e)
		}
		if i > 0 && (e.Version <= All[i-1].Version || e.PebbleFormat < All[i-1].PebbleFormat) {
			t.Errorf("%+v follows %+v", e, All[i-1])
		}
	}
	if All[0].Version != V1 || All[len(All)-1].Version != Newest {
		t.Errorf("the list does not go from 1 to %d", Newest)
	}
}

func TestCheckPeer(t *testing.T) {
	var tooOld *TooOldError
	var oldStore *OldStoreError
	for _, c := range []struct {
		self, peer State
		want       any // nil: admitted
		text       string
	}{
		{State{2, 1, 1}, Initial, nil, ""},
		{State{2, 2, 1}, State{2, 1, 1}, nil, ""}, // it has not read the minimum yet
		{State{2, 2, 2}, State{2, 2, 1}, nil, ""},
		{State{2, 2, 2}, State{7, 2, 2}, nil, ""},
		{State{2, 2, 1}, Initial, &tooOld, "up to 1 (Kiloraft 0.1.0), and the cluster was finalized at version 2 (Kiloraft 0.2.0)"},
		{State{99, 99, 2}, State{2, 2, 2}, &tooOld, "up to 2 (Kiloraft 0.2.0), and the cluster was finalized at version 99;"},
		{State{2, 2, 2}, State{2, 1, 1}, &oldStore, "at cluster version 1, and the cluster was finalized at version 2"},
	} {
		err := c.self.CheckPeer(c.peer)
		if (err == nil) != (c.want == nil) || err != nil && (!errors.As(err, c.want) || !strings.Contains(err.Error(), c.text)) {
			t.Errorf("%+v checks %+v: %v", c.self, c.peer, err)
		}
	}
}

func TestGateNeverFalls(t *testing.T) {
	g := NewGate(State{Newest: V2})
	g.Raise(V2, V1)
	if !g.IsActive(V1) || g.IsActive(V2) {
		t.Errorf("the minimum alone opens the gate: %+v", g.State())
	}
	g.Raise(V2, V2)
	g.Raise(V1, V1)
	if !g.IsActive(V2) || g.State() != (State{V2, V2, V2}) {
		t.Errorf("%+v", g.State())
	}
}
