//go:build releases

package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// TestCountsOutlastStarts takes a store without saved counts through an upgrade, a recovery and a restore. After each
// of them a start reads no key for an exact count.
func TestCountsOutlastStarts(t *testing.T) {
	cputest.Long(t) // it builds a release that no short test needs
	t.Parallel()
	var old string
	for _, e := range history.EarlierVersions {
		if e.Version == clusterversion.V9 {
			old = releasetest.Binary(t, e.Commit)
		}
	}
	c, keys := startOldCluster(t, old, 3), 3000
	rows, file := []byte("key,value\n"), filepath.Join(t.TempDir(), "keys.csv")
	for i := range keys {
		rows = fmt.Appendf(rows, "k/%04d,v\n", i)
	}
	if err := os.WriteFile(file, rows, 0o600); err != nil {
		t.Fatal(err)
	}
	c.MustRun(nil, "kv", "import", file)
	count := func(c *cluster, stage string) {
		t.Helper()
		if got, err := c.client().Count(t.Context(), nil, nil, 0); err != nil || got != int64(keys) {
			t.Fatalf("%s: %d keys, %v; want %d", stage, got, err, keys)
		}
	}
	countAcrossACrash := func(c *cluster, stage string) {
		t.Helper()
		count(c, stage)
		for range 2 { // the second write makes the records of the first durable
			c.MustRun(nil, "kv", "put", fmt.Sprint("new/", keys), "v")
			keys++
			c.CompareReplicas()
		}
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start(today)
		}
		for _, n := range c.Nodes {
			n.AwaitReady()
		}
		count(c, stage+" and restarted")
		for _, n := range c.Nodes {
			if read := counter(n, "count_keys_indexed_total"); read != 0 {
				t.Errorf("%s: a start has read %d keys", stage, read)
			}
		}
	}

	c.migrate()
	count(c, "migrated")
	c.finalize()
	countAcrossACrash(c, "finalized")

	for _, n := range c.Nodes {
		n.Kill()
	}
	c = c.through(c.Nodes[0])
	c.MustRun(nil, "debug", "recover", "--store", c.Nodes[0].Store, "--lost", "2", "--lost", "3", "--destroyed", "--yes")
	c.Nodes[0].Start(today).AwaitReady()
	countAcrossACrash(c, "recovered")

	backup, restored := t.TempDir(), found(t, today)
	c.MustRun(nil, "backup", "run", "--to", backup, "--once")
	restored.MustRun(nil, "restore", "--from", backup)
	countAcrossACrash(restored, "restored")
}
