package backups

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/server"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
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

	fresh := clustertest.Start(t, clustertest.Config{})
	for _, flags := range []string{" --prefix a/ --as b/ --dry-run", " --replace --yes --dry-run", " --dry-run", ""} {
		refusal := runOn(t, fresh, restore+flags)
		refusal.Fails(t, cli.ExitFailed, "2 clusters", "the original cluster", "the restored cluster")
		commands := regexp.MustCompile(`(?m)^  kiloraft (.* --chain \S+)$`).FindAllStringSubmatch(refusal.Stderr, -1)
		if len(commands) != 2 {
			t.Fatalf("%q has the commands %q", flags, commands)
		}
		runOn(t, fresh, commands[0][1]+" -o json").
			HasJSON(t, fmt.Sprintf(`{"revision": 2, "keys": 1, "dry_run": %t}`, flags != ""))
	}
	runOn(t, fresh, restore).Succeeds(t, "already restored") // a job that is started again
	runOn(t, original, restore+" --prefix a/").Succeeds(t, "as of revision 2")
	runOn(t, fresh, "backup verify --from "+dir).Succeeds(t, "--chain 000001-", "--chain 000002-")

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

func TestPrintedCommandRestoresLaterBackups(t *testing.T) {
	t.Parallel()
	start := func() *clustertest.Cluster { return clustertest.Start(t, clustertest.Config{}) }
	original, heir, reserve, dir := start(), start(), start(), t.TempDir()
	backUp, restore := "backup run --once --to "+dir, "restore --from "+dir
	putKey(t, original, "sunday")
	runOn(t, original, backUp).Succeeds(t)
	runOn(t, heir, restore).Succeeds(t)
	runOn(t, heir, backUp).Succeeds(t)
	if r := runOn(t, reserve, restore+" --time=-1ms"); !strings.Contains(r.Stderr, "--time -1ms") {
		t.Errorf("the printed commands lack the relative time: %+v", r)
	}
	printed := regexp.MustCompile(`the restored cluster .*\n  kiloraft (.*)`).FindStringSubmatch(
		runOn(t, reserve, restore).Stderr)[1]
	putKey(t, heir, "tuesday")
	runOn(t, heir, backUp).Succeeds(t)
	runOn(t, reserve, printed+" -o json").HasJSON(t, `{"keys": 2, "already_done": false}`)
	putKey(t, heir, "wednesday")
	runOn(t, heir, backUp).Succeeds(t)
	runOn(t, reserve, printed).Succeeds(t, "already restored") // a job that is started again
	runOn(t, reserve, printed+" --replace --yes -o json").HasJSON(t, `{"keys": 3, "written": 1}`)
}
