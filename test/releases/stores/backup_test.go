//go:build releases

package stores

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/history"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

func startOneNode(t *testing.T, binary string) *releasetest.Cluster {
	c := releasetest.NewCluster(t, binary, releasetest.NewNode(t).Start(binary))
	releasetest.Eventually(t, func() error { return c.Run("init", "-o", "json").Decode(nil) })
	c.Nodes[0].AwaitReady()
	return c
}

// backedUp is what a restore brings back, as today's command line shows it.
type backedUp struct {
	Keys   []map[string]any
	Leases []struct{ ID any }
	Users  []map[string]any
	Limits []struct{ Prefix, Keys any }
}

func readBackedUp(c *releasetest.Cluster) (b backedUp) {
	c.MustRun(&b.Keys, "kv", "scan")
	c.MustRun(&b.Leases, "lease", "list")
	c.MustRun(&b.Users, "user", "list")
	c.MustRun(&b.Limits, "limit", "list")
	return b
}

// TestBackupsOfReleases lets each release that has backups write a plain full one, and an encrypted one that goes on with a log.
func TestBackupsOfReleases(t *testing.T) {
	for _, release := range history.Tested(testing.Short())[2:] { // the first two have no backups
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			dir, old := t.TempDir(), startOneNode(t, releasetest.Binary(t, release))
			full, continuous, key := filepath.Join(dir, "full"), filepath.Join(dir, "continuous"), filepath.Join(dir, "key")
			if err := os.WriteFile(key, fmt.Appendf(nil, "%x", sha256.Sum256([]byte(dir))), 0o600); err != nil {
				t.Fatal(err)
			}
			var lease struct{ ID string }
			old.MustRun(&lease, "lease", "grant", "1h")
			run := func(lines ...string) {
				for _, line := range lines {
					old.MustRun(nil, strings.Fields(line)...)
				}
			}
			var put struct{ Revision uint64 }
			awaitSaved := func(key string) {
				old.MustRun(&put, "kv", "put", key, "last")
				releasetest.Eventually(t, func() error {
					var status struct {
						Backup struct {
							Saved uint64 `json:"restorable_revision"`
						}
					}
					if err := old.Run("status", "-o", "json").Decode(&status); status.Backup.Saved < put.Revision {
						return fmt.Errorf("revision %d is not saved: %v", put.Revision, err)
					}
					return nil
				})
			}
			run("shard split --at m", "kv put a 1", "kv put a 2", "kv put gone 1", "kv put z/1 1", `kv put \xff\x00 1`,
				"kv put leased 1 --lease "+lease.ID, "user add app:secret", "limit set a --keys 100")
			old.MustRun(nil, "backup", "run", "--to", full, "--once")
			first := readBackedUp(old)

			args := []string{"backup", "run", "--to", continuous, "--key-file", key, "--endpoints", old.EndpointList()}
			saver := releasetest.StartProcess(t, subprocess.Command(t.Context(), old.Binary, args...))
			awaitSaved("before the log")
			run("kv put a 3", "kv del gone", "kv del-range --prefix z/", "kv put logged 1 --lease "+lease.ID)
			awaitSaved("in the log")
			saver.Stop()
			second := readBackedUp(old)

			for want, from := range map[*backedUp][]string{&first: {"--from", full}, &second: {"--from", continuous, "--key-file", key}} {
				restored := startOneNode(t, today)
				restored.MustRun(nil, append([]string{"backup", "verify", "--deep"}, from...)...)
				restored.MustRun(nil, append([]string{"restore"}, from...)...)
				if got := readBackedUp(restored); !reflect.DeepEqual(got, *want) || len(got.Keys) < 5 {
					t.Errorf("%v has\n%v, want\n%v", from, got, *want)
				}
			}
		})
	}
}
