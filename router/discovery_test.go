package router_test

import (
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/router/routertest"
	"github.com/kiloraft/kiloraft/shard"
)

func quiet() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

func TestMixedEndpointsAreRefused(t *testing.T) {
	mine, other := routertest.NewCluster(1, 3, 1), routertest.NewCluster(2, 3, 1)
	w := newHarness(t, mine, func(c *router.Config) { c.Endpoints = []string{"node-1", "other-1"} })
	w.net.Place(other, 1, "other-1")
	var opened error
	w.router.WhenOpened(func(err error) { opened = err })
	p := w.do(put("a", "v"), 0)
	w.env.Advance(time.Second)
	var mixed *router.MixedClustersError
	if !errors.As(opened, &mixed) || mixed.Cluster == mixed.OtherID {
		t.Fatalf("opened with %v", opened)
	}
	w.do(put("a", "v"), 0).wait()
	if later := w.do(put("a", "v"), 0).wait(); !errors.As(later.err, &mixed) {
		t.Errorf("a put to mixed clusters: %v", later.err)
	}
	_ = p
	if len(other.Executed())+len(mine.Executed()) > 0 {
		t.Error("a cluster was written to")
	}
}

// TestOneForeignEndpoint: one endpoint of three belongs to another cluster, and is the only one that
// answers at once.
func TestOneForeignEndpoint(t *testing.T) {
	mine, other := routertest.NewCluster(1, 3, 1), routertest.NewCluster(2, 3, 1)
	w := newHarness(t, mine, func(c *router.Config) { c.Endpoints = []string{"other-1", "node-1", "node-2"} })
	w.net.Place(other, 1, "other-1")
	w.do(put("a", "v"), 0).ok()
	if len(other.Executed()) != 0 || len(mine.Executed()) == 0 {
		t.Error("the foreign cluster was written to")
	}
}

// TestLateEndpointsJudgeTheFirst: one endpoint answers in time. The others do later, and the router
// stops if they would have prevented the choice. Their order does not matter.
func TestLateEndpointsJudgeTheFirst(t *testing.T) {
	const soon, late, later = 0, time.Second, 1500 * time.Millisecond
	for _, c := range []struct {
		name   string
		delays map[string]time.Duration
		stops  bool
	}{
		{"outvoted", map[string]time.Duration{"other-1": soon, "node-1": late, "node-2": late}, true},
		{"as many of both", map[string]time.Duration{"other-1": soon, "node-1": late}, true},
		{"confirmed by the last one", map[string]time.Duration{"node-1": soon, "other-1": late, "other-2": late, "node-2": later, "node-3": later}, false},
	} {
		mine, other := routertest.NewCluster(1, 3, 1), routertest.NewCluster(2, 3, 1)
		w := newHarness(t, mine, func(r *router.Config) { r.Endpoints = slices.Sorted(maps.Keys(c.delays)) })
		w.net.Place(other, 1, "other-1")
		w.net.Place(other, 2, "other-2")
		w.net.InfoDelay = c.delays
		w.env.Advance(500 * time.Millisecond)
		var opened error
		w.router.WhenOpened(func(err error) { opened = err })
		w.env.Advance(time.Millisecond)
		if opened != nil {
			t.Errorf("%s: with one answer: %v", c.name, opened)
		}
		w.env.Advance(2 * time.Second)
		var mixed *router.MixedClustersError
		if later := w.do(put("a", "v"), 0).wait(); errors.As(later.err, &mixed) != c.stops {
			t.Errorf("%s: after the others have answered: %v", c.name, later.err)
		}
	}
}

func TestConfiguredClusterIsKept(t *testing.T) {
	mine, other := routertest.NewCluster(1, 3, 1), routertest.NewCluster(2, 3, 1)
	w := newHarness(t, mine, func(c *router.Config) {
		c.Cluster, c.Endpoints = mine.ID, []string{"other-1", "node-2"}
	})
	w.net.Place(other, 1, "other-1")
	w.do(put("a", "v"), 0).ok()
	if len(other.Executed()) != 0 {
		t.Error("the other cluster was written to")
	}
}

// Between two connections another node, or another cluster, may get a node's address.
func TestAnAddressOfAnotherNodeIsNotUsed(t *testing.T) {
	mine, other := routertest.NewCluster(1, 3, 1), routertest.NewCluster(2, 3, 1)
	w := newHarness(t, mine)
	w.warm()
	address := w.leaderOf("a")
	s := w.shardOf("a")
	m, _ := s.Descriptor.Replica(s.Leader)
	mine.Change(func() {
		mine.Address = func(n shard.NodeID) string {
			if n == m.Node {
				return "moved"
			}
			return "node-" + n.String()
		}
	})
	w.net.Place(other, m.Node, address)
	w.net.Place(mine, m.Node, "moved")
	w.net.Break(address)
	p := w.do(put("a", "v"), 0)
	p.ok()
	if p.took > 5*time.Second {
		t.Errorf("the new address was found after %v", p.took)
	}
	if len(other.Executed()) != 0 {
		t.Error("the other cluster was written to")
	}
	if w.router.NodeAddresses()[m.Node] != "moved" {
		t.Errorf("addresses %v", w.router.NodeAddresses())
	}
}

func TestOpenedWaitsForEveryEndpointAWhile(t *testing.T) {
	for _, c := range []struct {
		silent     bool
		from, upTo time.Duration
	}{{false, 0, 10 * time.Millisecond}, {true, 200 * time.Millisecond, 400 * time.Millisecond}} {
		w := newHarness(t, routertest.NewCluster(1, 3, 1), func(cfg *router.Config) { cfg.Endpoints = []string{"node-1", "node-2", "node-3"} })
		w.net.Silent["node-2"], w.net.Down["node-3"] = c.silent, true
		begun, opened := w.env.Now(), time.Duration(-1)
		w.router.WhenOpened(func(err error) {
			if err != nil {
				t.Error(err)
			}
			opened = w.env.Now() - begun
		})
		w.env.Advance(5 * time.Second)
		if opened < c.from || opened > c.upTo {
			t.Errorf("silent %v: opened after %v", c.silent, opened)
		}
	}
}

func TestTheMetaShardIsFoundAgain(t *testing.T) {
	w := newHarness(t, routertest.NewCluster(1, 5, 4))
	w.do(get("a"), 0).ok()
	meta := w.cluster.Shards()[0]
	// It moves to other nodes while the router sends it nothing.
	w.cluster.Change(func() {
		d := meta.Descriptor.Clone()
		var others []shard.Replica
		for n := range shard.NodeID(5) {
			if _, has := d.ReplicaOn(n + 1); !has {
				others = append(others, shard.Replica{ID: d.NextReplica, Node: n + 1, Role: shard.Voter})
				d.NextReplica++
			}
		}
		d.Replicas = others
		d.Epoch.ConfVersion++
		meta.Descriptor = d
		meta.Lead(others[0].ID)
	})
	meta.Descriptor.Epoch.Version++ // so that old targets are refused
	w.cluster.Change(func() { w.cluster.NoHints = true })
	span := shard.SystemSpan()
	res := w.do(shard.Command{Kind: shard.KindScan, Start: span.Start, End: span.End}, 0).ok()
	if len(res.Rows) != 5 {
		t.Errorf("%d rows of the directory", len(res.Rows))
	}
}

func TestAFrameThatDoesNotDecodeEndsTheStream(t *testing.T) {
	w := newWarmHarness(t, 1, noRetries)
	for _, frame := range [][]byte{{1}, {4, 0xff}, {4, 1, 0, 0xff}, slices.Repeat([]byte{0xff}, 100)} {
		w.net.Malformed = frame
		p := w.do(put("a", "v"), 0)
		w.env.Advance(10 * time.Millisecond)
		w.net.Malformed = nil
		p.fails([]error{shard.ErrUndetermined})
		w.do(get("a"), 0).ok()
	}
}

func TestUnknownResponseIsIgnored(t *testing.T) {
	w := newWarmHarness(t, 1)
	w.net.Malformed = shard.AppendResponse(shard.BeginResponses(nil, 0), &shard.Response{ID: 1 << 40, Result: shard.Result{Revision: 1}})
	p := w.do(put("a", "v"), 50*time.Millisecond)
	p.fails([]error{shard.ErrUndetermined})
	w.net.Malformed = nil
	w.do(get("a"), 0).ok()
}
