//go:build releases

package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// TestNewFeaturesDuringAnUpgrade uses today's client and command line at each stage of an upgrade. A call that has
// another form in the newest cluster version must work at all of them. A feature that needs that version must be
// refused until the finalization, and leave the way back open.
func TestNewFeaturesDuringAnUpgrade(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		c := startCluster(t, old.binary, 3)
		c.MustRun(nil, "shard", "split", "--at", "b", "--at", "c")
		c.MustRun(nil, "role", "add", "on-call")
		gated := [][]string{
			{"kv", "append", "outbox/", "v"},
			{"role", "grant-privilege", "on-call", "monitor"},
			{"cert", "revoke", "--name", "bob"},
		}
		app := c.client() // it lives through all stages
		use := func(stage string) {
			t.Helper()
			expectCallsWork(t, app, stage)
			c.expectConfigApplies(stage)
		}
		refuse := func() {
			t.Helper()
			for _, n := range []*node{c.Nodes[0], c.Nodes[2]} {
				for _, command := range gated {
					c.through(n).Run(command...).ExpectRefusal(t, "upgrade")
				}
			}
		}

		use("old")
		refuse()
		c.Nodes[0].Restart(today)
		c.Nodes[1].Restart(today)
		c.awaitVersion("mixed", old.Version)
		use("mixed")
		refuse()
		c.Nodes[2].Restart(today)
		c.awaitVersion("upgraded", old.Version)
		use("upgraded")
		refuse()

		for _, n := range c.Nodes {
			n.Restart(old.binary)
		}
		c.awaitVersion("finalized", old.Version)
		use("returned")
		c.CompareReplicas()

		for _, n := range c.Nodes {
			n.Restart(today)
		}
		c.awaitVersion("upgraded", old.Version)
		earlierLease := leaseWithKeys(t, app, "earlier")
		c.finalize()
		expectRevokeDeletes(t, app, earlierLease, "earlier")
		use("finalized")
		for _, command := range gated {
			c.MustRun(nil, command...)
		}
		c.expectStoresAt(clusterversion.Newest)
		c.CompareReplicas()
	})
}

// keysOfStage returns a key in each of the three shards.
func keysOfStage(stage string) []string { return []string{"a/" + stage, "b/" + stage, "c/" + stage} }

func leaseWithKeys(t *testing.T, c *client.Client, stage string) client.LeaseID {
	t.Helper()
	lease, err := c.Grant(t.Context(), time.Hour)
	for _, key := range keysOfStage(stage) {
		if err == nil {
			_, err = c.Put(t.Context(), []byte(key), []byte("leased"), client.WithLease(lease.ID))
		}
	}
	if err != nil {
		t.Fatalf("%s: %v", stage, err)
	}
	return lease.ID
}

func expectRevokeDeletes(t *testing.T, c *client.Client, id client.LeaseID, stage string) {
	t.Helper()
	var listed []string
	for key, err := range c.LeaseKeys(t.Context(), id) {
		if err != nil {
			t.Fatalf("%s: %v", stage, err)
		}
		listed = append(listed, string(key))
	}
	if !slices.Equal(listed, keysOfStage(stage)) {
		t.Errorf("%s: the lease has the keys %q", stage, listed)
	}
	if err := c.Revoke(t.Context(), id); err != nil {
		t.Fatalf("%s: %v", stage, err)
	}
	if left, err := c.Count(t.Context(), []byte("a"), []byte("d"), 0); err != nil || left != 0 {
		t.Errorf("%s: %d keys are left, %v", stage, left, err)
	}
}

// expectCallsWork opens a watch, revokes a lease, reads a history, and lets a transaction ask for a reservation.
func expectCallsWork(t *testing.T, c *client.Client, stage string) {
	t.Helper()
	ctx := t.Context()
	watcher, err := c.Watch(ctx, client.WatchOptions{Start: []byte("a"), End: []byte("d")})
	if err != nil {
		t.Fatalf("%s: %v", stage, err)
	}
	defer watcher.Close()
	expectRevokeDeletes(t, c, leaseWithKeys(t, c, stage), stage)
	var watched []string
	for len(watched) < 6 {
		r, err := watcher.Next()
		if err != nil {
			t.Fatalf("%s: %v", stage, err)
		}
		for _, e := range r.Events {
			watched = append(watched, string(e.Key))
		}
	}
	if want := slices.Repeat(keysOfStage(stage), 2); !slices.Equal(watched, want) {
		t.Errorf("%s: the watch has delivered %q, want %q", stage, watched, want)
	}

	page, err := c.History(ctx, []byte("b/"+stage), client.HistoryOptions{})
	if v := page.Versions; err != nil || len(v) != 2 || !v[0].Deleted || string(v[1].Value) != "leased" {
		t.Errorf("%s: the history is %+v, %v", stage, page, err)
	}

	const conflicts = 4
	attempts := 0
	_, err = c.Transact(ctx, func(tx *client.Tx) error {
		tx.ReserveOnConflict()
		_, _ = tx.Get([]byte("x"))
		if attempts++; attempts <= conflicts {
			if _, err := c.Put(ctx, []byte("x"), nil); err != nil {
				return err
			}
		}
		return tx.Put([]byte("y"), nil)
	})
	if err != nil || attempts != conflicts+1 {
		t.Errorf("%s: a transaction has ended after %d attempts with %v", stage, attempts, err)
	}
}

// expectConfigApplies applies a file that has nothing of the newest cluster version, and finds its content in an export.
func (c *cluster) expectConfigApplies(stage string) {
	c.T.Helper()
	path := filepath.Join(c.T.TempDir(), "cluster.yaml")
	if err := os.WriteFile(path, fmt.Appendf(nil, "roles:\n  %s: {}\n", stage), 0o600); err != nil {
		c.T.Fatal(err)
	}
	c.MustRun(nil, "config", "apply", path)
	releasetest.ExpectText(c.T, c.Run("config", "export").Stdout, stage+":", "on-call:")
}
