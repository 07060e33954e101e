package replica

import (
	"errors"
	"testing"
	"time"
)

// A replica has recorded that it has no garbage, and then gets some.
func TestGCRecordFollowsWritesAndSnapshots(t *testing.T) {
	for _, way := range []string{"write", "staged snapshot", "ingested snapshot"} {
		h, r, g := newTestShard(t, withRetention(time.Second))
		h.runFor(time.Second, g)
		h.do(g, put("\x02k", "old"))
		h.runFor(3*time.Second, g)
		if runs := h.store.Stats().GCRuns; runs != 0 {
			t.Fatalf("%d runs after a create", runs)
		}
		var err error
		if way == "write" {
			h.do(g, put("\x02k", "new"))
		} else {
			source, _, sourceGroup := newTestShard(t)
			for range 5 {
				source.do(sourceGroup, put("\x02k", "new"))
			}
			received, state := h.receive(source, 7)
			g.machine.InstallBegin()
			if span := r.descriptor.Load().Span; way == "staged snapshot" {
				b := h.engine.NewBatch()
				err = errors.Join(received.StageInstall(b, span), h.engine.Commit(b))
			} else {
				err = received.Install(span)
			}
			g.index = state.Applied
			g.machine.InstallEnd(&state)
		}
		h.runFor(5*time.Second, g)
		if got := h.stored("\x02k"); len(got) != 1 || err != nil {
			t.Errorf("after a %s: left are %q; %v", way, got, err)
		}
	}
}
