package e2e

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

type backupListJSON struct{ Windows []windowJSON }

type windowJSON struct {
	Chain        string
	LastRevision uint64 `json:"last_revision"`
}

// startBackup starts `kiloraft backup run`, which knows one node only.
func (c *cluster) startBackup(name string, node *process, flags ...string) *process {
	p := &process{localcluster.Node{LogFile: filepath.Join(c.Dir, name+".log")}, c.t, name}
	if err := p.Exec(binaryPath, append([]string{"backup", "run", "--endpoints", node.Address}, flags...)...); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		if p.Kill(); c.t.Failed() {
			c.t.Logf("last lines of %s:\n%s", name, p.Tail(20))
		}
	})
	return p
}

// TestBackupProcess shows what needs real processes: a backup outlives the node at its endpoint, ends in order by SIGTERM and by
// `backup stop`, and the hint of a refusal can be pasted into a shell.
func TestBackupProcess(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	folder := filepath.Join(c.Dir, "it's a $backup")
	awaitSaved := func(key string) {
		t.Helper()
		var put struct{ Revision uint64 }
		c.mustRun(&put, "kv", "put", key, "saved", "--timeout", "30s")
		c.waitFor(time.Minute, "the cluster knows that "+key+" is saved", func() bool {
			var status struct {
				Backup struct {
					Revision uint64 `json:"restorable_revision"`
				}
			}
			o := c.run("status", "-o", "json")
			o.Code = 0 // a node is down
			return o.Decode(&status) == nil && status.Backup.Revision >= put.Revision
		})
	}
	backup := c.startBackup("backup", c.Nodes[0], "--to", folder)
	backup.waitLog("starting a new chain")
	c.Nodes[0].Kill()
	awaitSaved("a")

	c.mustRun(nil, "kv", "put", "b", "saved at the end")
	backup.signal(syscall.SIGTERM)
	next := c.startBackup("next", c.Nodes[1], "--to", folder)
	next.waitLog("this process has the backup")
	c.mustRun(nil, "backup", "stop")
	next.waitExit()
	for _, p := range []*process{backup, next} {
		if err := p.Process().Wait(); err != nil {
			t.Errorf("%s: %v", p.name, err)
		}
	}

	restored := startCluster(t, 1, 1)
	refusal := restored.run("restore", "--from", folder, "--time", "1d ago")
	expectFailure(t, refusal, 1, "before the beginning of the backup")
	hint := regexp.MustCompile("`kiloraft (.*)`").FindStringSubmatch(refusal.Stderr)
	if hint == nil {
		t.Fatalf("no command in %s", refusal.Stderr)
	}
	var list backupListJSON
	if err := subprocess.Run(exec.Command("sh", "-c", `"$0" `+hint[1]+" -o json", binaryPath)).Decode(&list); err != nil || len(list.Windows) != 1 {
		t.Fatalf("%s: %+v, %v; want one chain", hint[0], list, err)
	}
	restored.mustRun(nil, "restore", "--from", folder)
	restored.mustGet("a", "saved")
	restored.mustGet("b", "saved at the end")
}
