package standby

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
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
	cputest.Long(t)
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
	cputest.Long(t)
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
	b.refuses(err, "ever had the key that was created at revision")
	cfg.TrustedPosition++
	must(newSession(b.ctx, newHistory(cfg, source), status))
	b.catchUp(source)
	b.expectSame(a)
}

func TestStopsBeforeItDeletesAKeyWithTimeToLive(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	goBack := a.copyStore()
	a.put("order", "", client.WithTTL(720*time.Hour))
	a.put("leader", "", client.WithLease(must(a.keys.Grant(a.ctx, 2*time.Minute)).ID))
	lock := must(a.keys.Grant(a.ctx, time.Hour)).ID
	a.put(fmt.Sprintf("lock/%x", uint64(lock)), "", client.WithLease(lock))
	b.catchUp(a)
	goBack()
	must(a.keys.Delete(a.ctx, []byte("busy")))
	source := compacted{a, a.put("later", "")}
	status := must(b.Status(b.ctx))
	_, refusal := newHistory(b.from(source), source).establish(b.ctx, status)
	b.refuses(refusal, "ever had the key that was created at revision")
	advice := regexp.MustCompile("standby verify.*--trust-source-at.*stop the source.*--accept-loss")
	b.check(recordRefusal(b.ctx, b.Cluster, refusal))
	if stopped := must(b.Status(b.ctx)).Record.Stopped; !advice.MatchString(stopped) {
		t.Errorf("the advice is %q", stopped)
	}
	v, err := Verify(b.ctx, b.from(source))
	if err != nil || v.Differing != 4 || len(v.Differences) != 3 || v.Differences[2].Key != "order" {
		t.Errorf("verify: %+v, %v", v, err)
	}

	status.Now += int64(750 * time.Hour) // all three have expired
	_, err = newHistory(b.from(source), source).establish(b.ctx, status)
	b.check(err)
}

// A cluster that is rebuilt from a copy gives its new nodes the IDs and incarnations of the lost ones.
func TestFirstStartsDiffer(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	p, q := must(a.continuity(a.ctx)).Processes[0], must(b.continuity(b.ctx)).Processes[0]
	if p.Start == q.Start {
		t.Errorf("%v and %v pass for one process", p, q)
	}
}

type countingScans struct {
	Source
	scans atomic.Int32
}

func (c *countingScans) scan(ctx context.Context) (pageReader, error) {
	c.scans.Add(1)
	return c.Source.scan(ctx)
}

func TestComparesNothingWhileTheSourceKeepsRunning(t *testing.T) {
	cputest.Long(t)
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

// The limit also splits a shard, which the old client then looks for in vain.
func TestStopsBeforeItErasesALimit(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	a, b := newPair(t)
	goBack := a.copyStore()
	must(a.admin.SetLimit(a.ctx, &kiloraftpb.SetLimitRequest{Prefix: []byte("q/"), Keys: new(uint64(5))}))
	b.catchUp(a)
	b.check(b.session(a).syncAccess(b.ctx, 0))
	goBack()
	h := newHistory(b.from(dialSite(t, a.running).Cluster), a.Cluster)
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	b.refuses(h.reconnect(ctx, must(b.Status(ctx)), errCrashed), "crashed")
	b.refuses(runSession(ctx, h), "is missing a limit")
}

func TestKeptRunning(t *testing.T) {
	const down = 99
	seen := func(at, uptime int64, starts ...uint64) *pb.Continuity {
		c := &pb.Continuity{Time: at}
		for member, start := range starts {
			if start != down {
				c.Processes = append(c.Processes, &pb.Process{Member: uint64(member), Start: start, Uptime: uptime})
			}
		}
		return c
	}
	for name, c := range map[string]struct {
		before, now *pb.Continuity
		want        bool
	}{
		"nothing recorded":            {nil, seen(20, 15, 1), false},
		"all go on":                   {seen(10, 0, 1, 1, 1), seen(20, 0, 1, 1, 1), true},
		"one restarted, one down":     {seen(10, 0, 1, 1, 1), seen(20, 0, 2, down, 1), true},
		"a majority restarted":        {seen(10, 0, 1, 1, 1), seen(20, 0, 2, 2, 1), false},
		"an old clone":                {seen(10, 0, 1), seen(20, 15, 2), false},
		"no metrics":                  {seen(10, 0), seen(20, 0), false},
		"an older release goes on":    {seen(10, 5, 0), seen(20, 15, 0), true},
		"an older release restarted":  {seen(10, 5, 0), seen(20, 9, 0), false},
		"first starts go on":          {seen(10, 5, 1, 0, 0), seen(20, 15, 2, 0, 0), true},
		"first starts are repeated":   {seen(10, 5, 1, 0, 0), seen(20, 9, 1, 0, 0), false},
		"a balancer leads to another": {seen(10, 0, 1, down), seen(20, 15, down, 2), true},
	} {
		if got := keptRunning(c.before, c.now); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestAnEtcdWithoutMetricsContinuesOnlyOnItsConnections(t *testing.T) {
	at := func(term, connections uint64) *sighting {
		return &sighting{&pb.Continuity{RaftTerm: term}, connections}
	}
	if before := at(2, 1); !at(2, 1).continues(before) || at(2, 2).continues(before) || at(3, 1).continues(before) {
		t.Error("a new connection or term must end the continuity, and nothing else")
	}
}
