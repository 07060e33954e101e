package standby

import (
	"context"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	pb "github.com/kiloraft/kiloraft/internal/standby/standbypb"
	"github.com/kiloraft/kiloraft/internal/testkit/clustertest"
	"github.com/kiloraft/kiloraft/internal/testkit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/shard"
)

// restart returns when the site's connections work again.
func (s *site) restart(node int, meanwhile func()) {
	s.running.StopNode(node)
	meanwhile()
	s.running.StartNode(node)
	waittest.Until(s.t, "the node is back", func() bool {
		c, _ := s.continuity(s.ctx)
		_, err := s.Status(s.ctx)
		return err == nil && len(c.Processes) == len(s.running.Endpoints)
	})
}

// copyStore copies the store of a site's only node, and returns a function that goes back to the copy. The site then
// is above its old revisions.
func (s *site) copyStore() (goBack func()) {
	dir := s.t.TempDir()
	s.restart(0, func() { s.check(os.CopyFS(dir, os.DirFS(s.running.Configs[0].Store))) })
	return func() {
		newest := must(s.revision(s.ctx))
		s.restart(0, func() { s.running.Configs[0].Store = dir })
		for s.put("busy", "") <= newest {
		}
	}
}

// The client's watch would resume silently, so the session's next change must notice the new process.
func TestSessionTakesNothingFromASourceThatWentBack(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.put("config", "good")
	goBack := a.copyStore()
	lease := uint64(must(a.keys.Grant(a.ctx, time.Hour)).ID)
	a.put("config", "mistake")
	b.catchUp(a)
	s := b.session(a)
	b.check(s.leases.sync(b.ctx, rereadAll))
	position := s.position()
	goBack()
	b.refuses(s.follow(b.ctx, func() bool { return s.position() > position }), "has restarted")
	b.refuses(Run(b.ctx, b.from(a)), "does not have the standby's history")
	b.refuses(Promote(b.ctx, b.from(a)), "nothing was changed")
	status := must(b.Status(b.ctx))
	if positionOf(status) != position || status.Record.Stopped == "" || must(b.listLeases(b.ctx))[lease] == nil {
		t.Fatalf("the standby was at %d with a lease, and is %v", position, status)
	}
}

func TestStopsBeforeItDeletesAKeyThatTheSourceMayNeverHaveHad(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.put("old", "")
	goBack := a.copyStore()
	a.put("busy", "")
	a.put("today", "")
	b.catchUp(a)
	goBack()
	must(a.keys.Delete(a.ctx, []byte("busy")))
	source := compacted{a, a.put("later", "")}
	cfg, status := b.from(source), must(b.Status(b.ctx))
	cfg.TrustedPosition = positionOf(status) - 1
	_, err := newSession(b.ctx, newHistory(cfg, source), status)
	b.refuses(err, "ever had the key today")
	cfg.TrustedPosition++
	must(newSession(b.ctx, newHistory(cfg, source), status))
	b.catchUp(source)
	b.expectSame(a)
}

type countingScans struct {
	Source
	scans atomic.Int32
}

func (c *countingScans) scan(ctx context.Context, at shard.Revision, visit func(shard.Row) error) error {
	c.scans.Add(1)
	return c.Source.scan(ctx, at, visit)
}

func TestComparesNothingWhileTheSourceKeepsRunning(t *testing.T) {
	t.Parallel()
	a, b := newSite(t, clustertest.Config{Nodes: 3}), newSite(t, clustertest.Config{Standby: true})
	a.put("k", "")
	b.catchUp(a)
	there, back := &countingScans{Source: a}, &countingScans{Source: b}
	for node := range 3 {
		a.restart(node, func() {})
		a.put("k", "")
		b.catchUp(there)
	}
	b.check(Promote(b.ctx, b.from(a)))
	a.catchUp(back)
	if there.scans.Load()+back.scans.Load() != 0 {
		t.Fatalf("%d scans in a rolling restart, %d on the way back", there.scans.Load(), back.scans.Load())
	}
}

func TestEachProcessComparesOnceBeforeVersion10(t *testing.T) {
	t.Parallel()
	a := newSite(t, clustertest.Config{Version: clusterversion.V9})
	b := newSite(t, clustertest.Config{Version: clusterversion.V9, Standby: true})
	a.put("k", "")
	b.catchUp(a)
	source := &countingScans{Source: a}
	h := newHistory(b.from(source), source)
	for range 2 {
		must(newSession(b.ctx, h, must(b.settled(b.ctx))))
	}
	if n := source.scans.Load(); n != 1 {
		t.Errorf("%d scans", n)
	}
	b.check(recordRefusal(b.ctx, b.Cluster, errDoubt))
	records := []*pb.Record{must(b.Status(b.ctx)).Record}
	b.check(Promote(b.ctx, b.from(a)))
	for _, r := range append(records, must(a.Status(a.ctx)).Record) {
		if r.Continuity != nil || r.Stopped != "" || r.LastRequest != 0 {
			t.Errorf("a record has fields of version 10: %v", r)
		}
	}
}

func TestKeptRunning(t *testing.T) {
	seen := func(term uint64, starts ...uint64) *pb.Continuity { // a start of 0: not seen
		c := &pb.Continuity{RaftTerm: term}
		for member, start := range starts {
			if start != 0 {
				c.Processes = append(c.Processes, &pb.Process{Member: uint64(member), Start: start})
			}
		}
		return c
	}
	for name, c := range map[string]struct {
		before, now *pb.Continuity
		want        bool
	}{
		"nothing recorded":         {nil, seen(2, 1), false},
		"an election":              {seen(2, 1, 1, 1), seen(3, 1, 1, 1), true},
		"one restarted, one down":  {seen(2, 1, 1, 1), seen(3, 2, 0, 1), true},
		"a majority restarted":     {seen(2, 1, 1, 1), seen(3, 2, 2, 1), false},
		"a copy reaches the term":  {seen(3, 1), seen(3, 2), false},
		"no metrics":               {seen(2), seen(2), true},
		"no metrics, an election":  {seen(2), seen(3), false},
		"all nodes were exchanged": {seen(0, 1, 0), seen(0, 0, 1), false},
	} {
		if got := keptRunning(c.before, c.now); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
