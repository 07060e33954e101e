//go:build releases

package stores

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/format1"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

func forEachRelease(t *testing.T, test func(t *testing.T, release string)) {
	t.Parallel()
	for _, release := range history.Tested(testing.Short()) {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			test(t, release)
		})
	}
}

func TestOpensClusterWithANodeBehind(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release string) {
		writer, c, m := releasetest.Program(t, release, "testdata/writer"), found(t, release), &model{}
		c.MustRun(nil, "settings", "set", "kv.retention", "30d")
		var revisions []shard.Revision
		for _, then := range []func(){
			func() { c.MustRun(nil, "shard", "split", "--at", "w04/") },
			func() { c.stop(syscall.SIGTERM); c.start(c.Binary) }, // what was written so far is in tables then
			func() { c.Nodes[2].Kill() },
			func() { c.MustRun(nil, "shard", "split", "--at", "w08/") },
			func() {},
		} {
			if err := <-m.write(t.Context(), c, writer, 40); err != nil {
				t.Fatal(err)
			}
			revisions = append(revisions, m.newest)
			then()
		}
		var lease struct{ ID string }
		leased := []string{"a-leased", "z-leased"}
		if release != history.ReleaseF564b88 {
			c.MustRun(&lease, "lease", "grant", "24h")
			for _, key := range leased {
				c.MustRun(nil, "kv", "put", key, "value", "--lease", lease.ID)
			}
		}
		layout := c.layout()
		c.stop(syscall.SIGTERM)

		c.start(today)
		if got := c.layout(); got != layout {
			t.Errorf("the cluster is\n%s\nand was\n%s", got, layout)
		}
		c.CompareReplicas()
		c.leadFrom(3)
		for _, at := range append(revisions, 0) {
			m.compare(c, at)
		}
		expectWritable(c, m)
		if lease.ID != "" {
			expectLease(c, lease.ID, leased)
		}
		if release == history.ReleaseF564b88 {
			expectWayBack(c, m)
		}
	})
}

func expectWritable(c *cluster, m *model) {
	var put struct{ Revision shard.Revision }
	if c.MustRun(&put, "kv", "put", "opened", "yes"); put.Revision <= m.newest {
		c.T.Errorf("a new write has revision %d, which is not above %d", put.Revision, m.newest)
	}
}

func expectLease(c *cluster, id string, keys []string) {
	var lease struct {
		State string
		Keys  []string
	}
	if c.MustRun(&lease, "lease", "show", id); lease.State != "alive" || !slices.Equal(lease.Keys, keys) {
		c.T.Errorf("the lease is %+v", lease)
	}
	c.MustRun(nil, "lease", "revoke", id)
	for _, key := range keys {
		var rows []struct{ Key string }
		if c.MustRun(&rows, "kv", "scan", "--prefix", key); len(rows) > 0 {
			c.T.Errorf("%v outlives its lease", rows)
		}
	}
}

// expectWayBack expects that f564b88 runs on the kept stores.
func expectWayBack(c *cluster, m *model) {
	c.stop(syscall.SIGTERM)
	for _, n := range c.Nodes {
		n.Store = filepath.Join(n.Store, format1.KeptDir)
	}
	c.start(releasetest.Binary(c.T, history.ReleaseF564b88))
	c.CompareReplicas()
	// Today's client does not speak with f564b88, so the keys are read after a second conversion.
	c.stop(syscall.SIGKILL)
	c.start(today)
	m.compare(c, 0)
}

// The replicas have unapplied tails that differ, and with the shortest retention they differ in GC thresholds
// and garbage. Splits and a move to a new node are under way.
func TestOpensClusterThatWasKilledUnderLoad(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release string) {
		writer, c, m := releasetest.Program(t, release, "testdata/writer"), found(t, release), &model{}
		c.MustRun(nil, "settings", "set", "kv.retention", "1s")
		c.MustRun(nil, "shard", "split", "--at", "w06/")
		load, stopLoad := context.WithCancel(t.Context())
		defer stopLoad()
		ended := m.write(load, c, writer, 1<<30)
		awaitAcks := func(more int64) {
			target := m.acks.Load() + more
			releasetest.Eventually(t, func() error {
				select {
				case err := <-ended:
					t.Fatal(err)
				default:
				}
				if n := m.acks.Load(); n < target {
					return fmt.Errorf("%d of %d operations are acknowledged", n, target)
				}
				return nil
			})
		}
		awaitAcks(4000)
		c.join()
		changes := make(chan struct{})
		go func() {
			defer close(changes)
			// The kill interrupts these, at whatever point.
			for _, args := range [][]string{{"split", "--at", "w02/"}, {"move", "--key", "w07", "--from", "3", "--to", "4"}, {"split", "--at", "w04/"}} {
				_ = subprocess.Command(load, c.Binary, slices.Concat([]string{"shard"}, args, []string{"--endpoints", c.EndpointList()})...).Run()
			}
		}()
		awaitAcks(300)
		c.stop(syscall.SIGKILL)
		stopLoad()
		<-ended
		<-changes

		c.start(today)
		m.compare(c, 0)
		expectWritable(c, m)
		c.CompareReplicas() // the interrupted changes go on meanwhile
	})
}

func TestStoreOfARunningNodeIsNotConverted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, history.ReleaseF564b88)
	old := c.Nodes[0].Start(c.Binary)
	c.awaitLive(1)
	startNode(t, today, old.Store).Wait().ExpectRefusal(t, "stop all nodes of the cluster first")
	c.MustRun(nil, "kv", "put", "still", "serving")
	old.Kill()

	releasetest.Run(t, today, "debug", "recover", "--store", old.Store, "--lost", "2").ExpectRefusal(t, "run `kiloraft start` on this store")
}
