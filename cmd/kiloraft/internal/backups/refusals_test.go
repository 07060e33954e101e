package backups

import (
	"context"
	"fmt"
	"regexp"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/testkit/clustertest"
	"github.com/kiloraft/kiloraft/internal/testkit/cputest"
	"github.com/kiloraft/kiloraft/server"
)

// suggestion returns the command that a refusal names after some words.
func suggestion(t *testing.T, r clitest.Result, words string) string {
	t.Helper()
	r.Fails(t, cli.ExitFailed)
	found := regexp.MustCompile(words + " `kiloraft ([^`]*)`").FindStringSubmatch(r.Stderr)
	if found == nil {
		t.Fatalf("no command follows %q in %q", words, r.Stderr)
	}
	return found[1]
}

func putKey(t *testing.T, cluster *clustertest.Cluster, key string) {
	t.Helper()
	if _, err := cluster.Client().Put(t.Context(), []byte(key), []byte("v")); err != nil {
		t.Fatal(err)
	}
}

// Each step types what the refusal before it has said.
func TestNoRefusalIsADeadEnd(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	original, used, dir := clustertest.Start(t, clustertest.Config{}), clustertest.Start(t, clustertest.Config{}), t.TempDir()
	backUp, restore := "backup run --once --to "+dir, "restore --from "+dir
	putKey(t, original, "a/1")
	runOn(t, original, backUp).Succeeds(t)
	putKey(t, used, "own")

	runOn(t, used, backUp).Fails(t, cli.ExitFailed, "different --to", "restore")
	runOn(t, used, restore).Fails(t, cli.ExitFailed, "--replace")
	runOn(t, used, restore+" --replace").Fails(t, cli.ExitFailed, "1 written, 0 changed, 1 deleted", "--yes")
	runOn(t, used, restore+" --replace --dry-run").Succeeds(t, "1 written, 0 changed, 1 deleted", "nothing was changed")
	runOn(t, used, restore+" --replace --yes -o json").HasJSON(t, `{"written": 1, "changed": 0, "deleted": 1}`)
	runOn(t, used, backUp).Succeeds(t)
	runOn(t, used, "backup list --from "+dir).Succeeds(t, "to the restored cluster")

	putKey(t, original, "a/2")
	runOn(t, original, backUp).Succeeds(t)
	fresh := clustertest.Start(t, clustertest.Config{})
	rivals := runOn(t, fresh, restore)
	rivals.Fails(t, cli.ExitFailed, "side by side", "--chain")
	chain := regexp.MustCompile(`chain (\S+) has [^,]* of the original`).FindStringSubmatch(rivals.Stderr)[1]
	runOn(t, fresh, restore+" -o json --chain "+chain).HasJSON(t, `{"keys": 2}`)

	half := &pb.PutPrefixRestoreRequest{Restore: &pb.PrefixRestore{Identity: "of a lost backup"}}
	for _, c := range []struct{ target, flags string }{
		{"b/", " --prefix a/ --as b/"}, {"b/", " --replace --yes"}, {"", " --replace --yes"},
	} {
		half.Restore.Target = []byte(c.target)
		if _, err := pb.NewAdminClient(original.Conn()).PutPrefixRestore(t.Context(), half); err != nil {
			t.Fatal(err)
		}
		runOn(t, original, suggestion(t, runOn(t, original, restore+c.flags), "to cancel "+
			"it, run")).Succeeds(t, "cancelled")
		runOn(t, original, restore+c.flags).Succeeds(t, "restored")
	}
}

func TestStandbyRefusesBackupsAndRestores(t *testing.T) {
	t.Parallel()
	source, dir := clustertest.Start(t, clustertest.Config{}), t.TempDir()
	standby := clustertest.Start(t, clustertest.Config{Change: func(c *server.Config) { c.Standby = true }})
	putKey(t, source, "a")
	runOn(t, source, "backup run --once --to "+dir).Succeeds(t)
	runOn(t, standby, "backup run --to "+t.TempDir()).Fails(t, cli.ExitFailed, "back up its source")
	for _, flags := range []string{"", " --replace --yes", " --prefix a", " --prefix a --dry-run"} {
		runOn(t, standby, "restore --from "+dir+flags).Fails(t, cli.ExitFailed, "is a standby", "`kiloraft standby")
	}
}

func TestRestoreIntoAnOldClusterVersion(t *testing.T) {
	t.Parallel()
	config, dir := clustertest.Config{Version: clusterversion.V1}, t.TempDir()
	old, fresh, restore := clustertest.Start(t, config), clustertest.Start(t, config), "restore -o json --from "+dir
	putKey(t, old, "k")
	runOn(t, old, "backup run --to "+dir).Fails(t, cli.ExitFailed, "--once")
	runOn(t, old, "backup run --once --to "+dir).Succeeds(t)
	runOn(t, fresh, restore).HasJSON(t, `{"keys": 1, "written": 1}`)
	runOn(t, fresh, "restore --from "+dir).Fails(t, cli.ExitFailed, "--replace")
	runOn(t, fresh, restore+" --replace --yes").HasJSON(t, `{"keys": 1, "written": 0}`)
	runOn(t, fresh, "backup run --once --to "+dir).Fails(t, cli.ExitFailed, "different --to")
}

func TestBackupGoesOnWithTheRestoredCluster(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	cluster, dir := clustertest.Start(t, clustertest.Config{}), t.TempDir()
	awaitSaved := func() {
		t.Helper()
		admin := pb.NewAdminClient(cluster.Conn())
		clustertest.Eventually(t, "the backup is restorable", func() error {
			got, err := admin.GetBackup(t.Context(), &pb.GetBackupRequest{})
			if got.GetBackup().GetRestorableRevision() == 0 {
				return fmt.Errorf("%v, %v", got, err)
			}
			return nil
		})
	}
	putKey(t, cluster, "k")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan clitest.Result, 1)
	go func() { ended <- commandOn(cluster).RunContext(t, ctx, "backup", "run", "--to", dir) }()
	awaitSaved()

	cluster.StopNode(0)
	cluster.Configs[0].Store = t.TempDir()
	cluster.StartNode(0)
	admin := pb.NewAdminClient(cluster.Conn())
	clustertest.Eventually(t, "a new cluster is founded", func() error {
		_, err := admin.Init(ctx, &pb.InitRequest{Shards: 1})
		return err
	})
	runOn(t, cluster, "restore --from "+dir).Succeeds(t)
	awaitSaved()
	stop()
	if r := <-ended; r.Code != cli.ExitDone {
		t.Errorf("%+v", r)
	}
}
