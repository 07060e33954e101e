package e2e

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

type splitJSON struct {
	At       string
	Shard    uint64
	NewShard uint64 `json:"new_shard"`
	DryRun   bool   `json:"dry_run"`
}

// TestSplitsUnderLoad splits one shard into twenty-one while clients write and read, with leader
// transfers and the kill of a node in between. No operation fails. No acknowledged write is lost,
// also after all nodes were killed.
func TestSplitsUnderLoad(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 3, 1)
	w := c.startWorkload(6)
	before := c.shardList()
	var planned []splitJSON
	c.mustRun(&planned, "shard", "split", "--at", "m", "--at", "c", "--dry-run")
	if len(planned) != 2 || planned[0].At != "c" || planned[1].At != "m" || !planned[0].DryRun || planned[0].NewShard != 0 || len(c.shardList()) != len(before) {
		t.Errorf("a dry run: %+v, %d shards", planned, len(c.shardList()))
	}
	for i := range 10 {
		var splits []splitJSON
		// Keys of the workload begin with a rune below 256. Half of these are two bytes in UTF-8.
		c.mustRun(&splits, "shard", "split", "--at", fmt.Sprintf(`%c`, 'A'+2*i), "--at", fmt.Sprintf(`\xc2\x%02x`, 0x82+5*i))
		if len(splits) != 2 || splits[0].NewShard == 0 || splits[1].NewShard == 0 {
			t.Fatalf("%+v", splits)
		}
		if i%3 == 1 {
			s := c.shardList()[1+i]
			for _, n := range s.Nodes() {
				if n != s.Leader && s.Leader != 0 {
					c.mustRun(nil, "shard", "transfer-leader", fmt.Sprint(s.ID), "--to", fmt.Sprint(n))
					break
				}
			}
		}
	}
	if got := len(c.shardList()); got != len(before)+20 {
		t.Errorf("%d shards, before there were %d", got, len(before))
	}
	c.Nodes[2].Kill()
	c.mustRun(nil, "shard", "split", "--at", `\xc3\xa1`, "--timeout", "30s")
	c.Nodes[2].start()
	c.waitHealthy()
	time.Sleep(500 * time.Millisecond) // of load on all nodes
	w.finish(t)

	refused := [][]string{
		{"shard", "split", "2", "--at", `\xc3\xa2`},                        // the key is in another shard
		{"shard", "split", "1", "--at", "x"},                               // the meta shard
		{"shard", "split", "999", "--at", "x"},                             // does not exist
		{"shard", "split", "--at", "x", "--at", "x"},                       // one key twice
		{"shard", "split", "--at", fmt.Sprintf("%08190d", 1)},              // the key is too long
		{"shard", "split", "--at", "b", "--at", fmt.Sprintf("%08190d", 1)}, // one of the keys is valid
	}
	shards := len(c.shardList())
	c.mustRun(nil, "shard", "split", "--at", `\xc3\xa1`) // a shard starts there
	for _, args := range refused {
		want := 1
		if args[len(args)-1] == args[len(args)-3] {
			want = 2 // wrong usage, for any cluster
		}
		if o := c.run(args...); o.Code != want || len(c.shardList()) != shards {
			t.Errorf("%.60v: exit code %d, %s; %d shards, before there were %d", args, o.Code, o.Stderr, len(c.shardList()), shards)
		}
	}
	c.signalAll(syscall.SIGKILL)
	c.startAll()
	c.waitHealthy()
	again := c.continueWorkload(1, w.acked)
	time.Sleep(time.Second)
	again.finish(t)
}
