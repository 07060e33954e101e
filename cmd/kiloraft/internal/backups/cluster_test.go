package backups

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// runOn runs a command line against a cluster of real nodes.
func runOn(t *testing.T, cluster *clustertest.Cluster, line string) clitest.Result {
	t.Helper()
	return commandOn(cluster).Run(t, strings.Fields(line)...)
}

func commandOn(cluster *clustertest.Cluster) clitest.Command {
	return clitest.Command{
		Env: map[string]string{"KILORAFT_ENDPOINTS": strings.Join(cluster.Endpoints, ","), "KILORAFT_TIMEOUT": "1m"},
		Commands: func(cc *cli.Context) []*cobra.Command {
			cc.OpenClient = connection.OpenClient
			return Commands(cc)
		},
	}
}

func TestResults(t *testing.T) {
	live, fresh, dir := clustertest.Start(t, clustertest.Config{}), clustertest.Start(t, clustertest.Config{}), t.TempDir()
	c := live.Client()
	put := func(key, value string) {
		if _, err := c.Put(t.Context(), []byte(key), []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	put("a/1", "x")
	put("a/2", "x")
	runOn(t, live, "backup run --once -o json --to "+dir).HasJSON(t, `{"revision": 3, "keys": 2, "bytes": 8}`)
	runOn(t, live, "backup list -o json --from "+dir).HasJSON(t, `{"windows": [{"first_revision": 3, "last_revision": 3}], "full_backups": [{"keys": 2, "complete": true}]}`)
	runOn(t, live, "backup verify --deep -o json --from "+dir).HasJSON(t, `{"ok": true, "problems": [], "keys": 2}`)
	runOn(t, live, "backup stop -o json").IsJSON(t, cli.ExitDone, `{"stopped":false}`)

	restore := "restore --from " + dir
	put("a/2", "y")
	runOn(t, live, restore).Fails(t, cli.ExitFailed, "not empty", "--prefix to restore")
	runOn(t, live, restore+" --prefix b/").Fails(t, cli.ExitNotFound, `no key has the prefix "b/" at revision 3`)
	runOn(t, live, restore+" --prefix a/ --dry-run").Succeeds(t, "would restore 0 of 2 keys", "pass --overwrite")
	if r := runOn(t, live, restore+" --prefix a/"); r.Code != cli.ExitFailed ||
		!strings.Contains(r.Stdout, "restored 0 of 2 keys") || !strings.Contains(r.Stderr, "in 1 key; pass --overwrite") {
		t.Errorf("a restore that skips the only key that differs: %+v", r)
	}
	runOn(t, live, restore+" --prefix a/ --overwrite --dry-run").Succeeds(t, "would restore 1 of 2 keys", "nothing was changed")
	runOn(t, live, restore+" --prefix a/ --overwrite -o json").HasJSON(t, `{"revision": 3, "replaced": 1, "unchanged": 1, "dry_run": false}`)
	runOn(t, live, restore+" --prefix a/ --as b/ -o json").HasJSON(t, `{"written": 2}`)
	runOn(t, live, restore+" --prefix a/").Succeeds(t, "nothing to restore", "already has the 2 keys")
	put("a/2", "y")
	if _, err := c.Delete(t.Context(), []byte("a/1")); err != nil {
		t.Fatal(err)
	}
	runOn(t, live, restore+" --prefix a/").Succeeds(t, "restored 1 of 2 keys")
	runOn(t, live, restore+" --prefix a/").Succeeds(t, "restored 0 of 2 keys") // the same command again
	runOn(t, live, "restore --cancel -o json").IsJSON(t, cli.ExitDone, `{"cancelled":[]}`)

	ranges, _ := filepath.Glob(filepath.Join(dir, "*/full/*/range-*"))
	content, err := os.ReadFile(ranges[0])
	if err != nil {
		t.Fatal(err)
	}
	flip := func() {
		content[len(content)/2] ^= 1
		if err := os.WriteFile(ranges[0], content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	flip()
	if r := runOn(t, live, "backup verify --from "+dir); r.Code != cli.ExitFailed || !strings.Contains(r.Stdout, filepath.Base(ranges[0])) {
		t.Errorf("a flipped bit: %+v", r)
	}
	again := restore + " --endpoints " + fresh.Endpoints[0]
	runOn(t, fresh, restore).Fails(t, cli.ExitFailed, "backup verify", "is unavailable", "run `kiloraft "+again+"`\n")
	runOn(t, fresh, "restore --cancel").Fails(t, cli.ExitFailed, "half filled", again)
	flip()
	runOn(t, live, again+" -o json").HasJSON(t, `{"revision": 3, "keys": 2, "resumed": true}`)
}

// The tenant of "a/" has a debt of a minute, and its quota is reached.
func TestBackupAndRestoreUnderLimits(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	live, fresh, dir := clustertest.Start(t, clustertest.Config{}), clustertest.Start(t, clustertest.Config{}), t.TempDir()
	setLimit := func(q *pb.SetLimitRequest) {
		t.Helper()
		q.Prefix = []byte("a/")
		if _, err := pb.NewAdminClient(live.Conn()).SetLimit(t.Context(), q); err != nil {
			t.Fatal(err)
		}
	}
	limitOf := func(cluster *clustertest.Cluster) (info *pb.LimitInfo) {
		t.Helper()
		clustertest.Eventually(t, "the prefix is full", func() error {
			list, err := pb.NewClusterClient(cluster.Conn()).ListLimits(t.Context(), &pb.ListLimitsRequest{})
			if len(list.GetLimits()) != 1 || !list.Limits[0].Quota.GetFull() {
				return fmt.Errorf("%v, %v", list, err)
			}
			info = list.Limits[0]
			return nil
		})
		return info
	}
	setLimit(&pb.SetLimitRequest{Keys: new(uint64(1)), Rate: new(uint64(1))})
	if _, err := live.Client().Put(t.Context(), []byte("a/large"), make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	limitOf(live)

	runOn(t, live, "backup run --once -o json --to "+dir).HasJSON(t, `{"keys": 1}`)
	copyPrefix := "restore --prefix a/ --as a/copy/ --from " + dir
	runOn(t, live, copyPrefix).Fails(t, cli.ExitFailed, `prefix "a/" has reached its quota of 1 key`, "to resume, run")
	setLimit(&pb.SetLimitRequest{Keys: new(uint64(2))})
	runOn(t, live, copyPrefix).Succeeds(t, "restored 1 of 1 key")
	if use := limitOf(live).Rate; use.RefusedPerSecond > 0 {
		t.Errorf("the rate has refused a backup or a restore: %v", use)
	}

	runOn(t, fresh, "restore -o json --from "+dir).HasJSON(t, `{"keys": 1, "limits": 1}`)
	if l := limitOf(fresh).Limit; l.Keys != 1 || l.Rate != 1 {
		t.Errorf("the restored limit is %v", l)
	}
}
