package apps

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// onInsecureNodes is followed by a command for the nodes of startInsecure.
var onInsecureNodes = "KILORAFT_ENDPOINTS=" + strings.Join(endpoints, ",") + " exec kiloraft "

// TestBackupToDisk fills the disk of a running backup, makes it read-only, and unmounts it. The disk is a tmpfs in the test's own
// mount namespace, so it also lies at another path, where it stays mounted.
func TestBackupToDisk(t *testing.T) {
	const repository, mount = "mnt/backup", "mount --bind disk mnt"
	c := startInsecure(t)
	c.run("mkdir disk mnt; mount -t tmpfs -o size=8m disk disk; " + mount)
	t.Cleanup(func() { c.run("umount --lazy disk mnt") })
	backup := c.start("backup.log", onInsecureNodes+"backup run --to "+repository)
	c.awaitRestorable(repository, c.writeKeys(0, 10))

	for i, fault := range []struct{ begin, cause, end string }{
		{"cat /dev/zero >disk/filler || true", "the disk is full", "rm disk/filler"},
		{"mount -o remount,bind,ro mnt", "read-only file system", "mount -o remount,bind,rw mnt"},
		{"umount --lazy mnt", "unmounted", `test -z "$(ls -A mnt)"; ` + mount},
	} {
		c.awaitOutput("a moment without an open file", fault.begin)
		revision := c.writeKeys(5*i, 5*i+10)
		c.must(backup.AwaitLog(patience, fault.cause))
		c.run(fault.end)
		c.awaitRestorable(repository, revision)
	}
	c.kill(backup.ID())
	c.destroyAndRestore(repository)
}

// writeKeys writes key/FIRST up to key/END with values that do not compress, and returns the last revision.
func (c cluster) writeKeys(first, end int) (revision int64) {
	c.Helper()
	client, value := c.app(), make([]byte, 32<<10)
	for i := first; i < end; i++ {
		rand.Read(value)
		response, err := client.Put(c.ctx(), fmt.Sprintf("key/%03d", i), string(value))
		check(c.T, err)
		revision = response.Header.Revision
	}
	return revision
}

// destroyAndRestore replaces the nodes of startInsecure by new ones, which must get the same keys from the repository.
func (c cluster) destroyAndRestore(repository string) {
	c.Helper()
	read := func() *clientv3.GetResponse {
		response, err := c.app().Get(c.ctx(), "key/", clientv3.WithPrefix())
		check(c.T, err)
		return response
	}
	before := read()
	c.destroyNodes()
	c.run("kiloraft backup verify --deep --from " + repository)
	c.startNodes(insecureNodes)
	c.run(onInsecureNodes + "restore --from " + repository)

	after := read()
	if len(after.Kvs) != len(before.Kvs) || after.Header.Revision <= before.Header.Revision {
		c.Fatalf("%d keys at revision %d were restored as %d at %d", len(before.Kvs), before.Header.Revision, len(after.Kvs), after.Header.Revision)
	}
	for i, kv := range before.Kvs {
		if after.Kvs[i].String() != kv.String() {
			c.Fatalf("%s differs in its value, revisions or version", kv.Key)
		}
	}
}

// awaitRestorable returns when a repository can restore the revision. repository is a location with its flags.
func (s shell) awaitRestorable(repository string, revision int64) {
	s.Helper()
	s.await(fmt.Sprint("a backup of revision ", revision), func() error {
		output, err := s.try("kiloraft backup list -o json --from " + repository)
		if err != nil {
			return err
		}
		var list struct {
			Windows []struct {
				LastRevision int64 `json:"last_revision"`
			}
		}
		check(s.T, json.Unmarshal([]byte(output), &list))
		if n := len(list.Windows); n == 0 || list.Windows[n-1].LastRevision < revision {
			return fmt.Errorf("the repository has %s", output)
		}
		return nil
	})
}

// destroyNodes kills all nodes, and deletes their stores.
func (c cluster) destroyNodes() {
	c.Helper()
	c.run(`kill -KILL $(cat nodes.pid)
		for pid in $(cat nodes.pid); do while kill -0 $pid 2>/dev/null; do sleep 0.05; done; done
		rm -r n1 n2 n3`)
}
