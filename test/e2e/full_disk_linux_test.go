package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestFullDisk fills the disk of one node of three while it receives a snapshot, and while it
// ingests one. The snapshot is refused and the node goes on. An ingest that cannot create its files
// ends the process. Until the disk has free space the others go on without it. After
// that the node catches up.
func TestFullDisk(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	c.slowDownSnapshots()
	small := c.Nodes[2]
	small.Kill()
	disk := moveToTmpfs(small, "size=256m,mode=0700")
	content := dataset{keys: 400, valueBytes: 60 << 10} // fits into one SST of a snapshot
	cl := c.client()
	content.write(t, cl)
	c.mustRun(nil, "kv", "put", "deleted", "v")

	// While a snapshot is received.
	small.start()
	c.waitReceivingSnapshot(small)
	disk.fill(16 << 20)
	small.waitLog("cannot write a snapshot to disk; rejecting it")
	small.waitLog("the disk is nearly full: ")
	c.waitFor(20*time.Second, "the files of the refused snapshot are removed", func() bool { return len(small.incomingSnapshots()) == 0 })
	small.waitLog("are continuing without this node")
	c.mustRun(nil, "kv", "put", "snapshot", "refused")
	c.mustRun(nil, "kv", "del", "deleted")
	disk.removeBallast()

	// During an ingest. The same process receives the snapshot, now that there is space. The
	// SST with the data exists then, and the next file that the ingest needs cannot be created.
	c.waitReceivingSnapshot(small)
	disk.limitNewFiles(0)
	c.mustRun(nil, "settings", "set", "snapshot.rate", "1GiB")
	small.waitExit()
	small.waitLog("no space left on device; the process ends")
	small.waitLog("run out of inodes")
	c.mustRun(nil, "kv", "put", "ingest", "failed")
	disk.limitNewFiles(1000)
	small.start()
	c.waitFor(60*time.Second, "the snapshot is ingested", func() bool {
		ingests, _ := small.Metric("kiloraft_ingests_total")
		return ingests > 0
	})
	c.waitHealthy()
	c.waitReplicasEqual()

	content.mustBeStored(t, cl)
	c.mustGet("snapshot", "refused")
	c.mustGet("ingest", "failed")
	if files := small.incomingSnapshots(); len(files) > 0 {
		t.Errorf("files of snapshots are left over: %v", files)
	}
}

// waitRefused waits until values are refused, and checks the error.
func (c *cluster) waitRefused(reason string) {
	c.t.Helper()
	var refused output
	c.waitFor(30*time.Second, "values are refused", func() bool {
		refused = c.run("kv", "put", "probe", "v")
		return refused.Code != 0
	})
	expectFailure(c.t, refused, 1, reason, "delete data", "kiloraft doctor")
}

// waitAccepted puts a value, as soon as the disks have free space.
func (c *cluster) waitAccepted(key, value string) {
	c.t.Helper()
	c.waitFor(30*time.Second, "values are accepted again", func() bool { return c.run("kv", "put", key, value).Code == 0 })
}

// TestAllDisksFull fills the disks of all nodes, first by writes and then by other files. No
// process ends. Each can be killed and started on its full disk. Everything can be deleted, and then
// there is space again. Nothing that was acknowledged is lost.
func TestAllDisksFull(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 2)
	c.waitHealthy()
	c.signalAll(syscall.SIGKILL)
	var disks []*tmpfs
	for _, p := range c.Nodes {
		disks = append(disks, moveToTmpfs(p, "size=160m,mode=0700"))
	}
	c.startAll()
	c.waitHealthy()
	c.mustRun(nil, "settings", "set", "kv.retention", "1s")
	c.mustRun(nil, "kv", "put", "first", "v")

	cl, written := c.client(), 0
	var full *client.DiskFullError
	value := make([]byte, 256<<10)
	for ; full == nil; written++ {
		if written > 2000 {
			t.Fatal("500 MiB were accepted")
		}
		_, _ = rand.Read(value) // else it would be compressed
		_, err := cl.Put(t.Context(), fmt.Appendf(nil, "key-%d", written), value)
		if err != nil && !errors.As(err, &full) {
			t.Fatal(err)
		}
	}
	for _, disk := range disks {
		disk.fill(0)
	}
	for _, p := range c.Nodes { // each starts on a full disk
		p.Kill()
		p.start()
		c.mustRun(nil, "status", "--wait", "--timeout", "60s")
	}
	for _, disk := range disks { // a start deletes WALs that were kept to be used again
		disk.fill(0)
	}
	c.mustGet("first", "v")
	c.mustRun(nil, "kv", "del", "first")
	c.waitRefused("is full")
	for _, disk := range disks {
		disk.removeBallast()
	}

	if got, err := cl.Get(t.Context(), fmt.Appendf(nil, "key-%d", written-2)); err != nil || len(got.Value) != len(value) {
		t.Errorf("the last acknowledged value: %d bytes, %v", len(got.Value), err)
	}
	c.mustRun(nil, "kv", "del-range", "key-", "key.")
	c.waitAccepted("first", "again")
	for _, p := range c.Nodes {
		if strings.Contains(readFile(t, p.LogFile), "the process ends") {
			t.Errorf("%s has ended:\n%s", p.name, p.Tail(5))
		}
	}
}
