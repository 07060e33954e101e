package e2e

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/internal/localcluster"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// watchTest has a client of its own, in a cluster that it shares with other tests.
type watchTest struct {
	*cluster
	cl  *client.Client
	ctx context.Context
}

// runWatchTest runs a subtest. Afterwards its watches must vanish from the nodes, although its client stays.
func (c cluster) runWatchTest(name string, test func(*watchTest)) {
	c.t.Run(name, func(t *testing.T) {
		c.t = t
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		w := &watchTest{&c, c.client(), ctx}
		test(w)
		cancel()
		for _, gauge := range []string{"watches", "watches_behind", "watches_held_back", "watch_ring_bytes"} {
			w.awaitTotal(gauge, 0)
		}
	})
}

func TestWatch(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	c := startCluster(t, 4, 2)
	c.stopRebalancing()
	c.runWatchTest("Commands", watchCommands)
	c.runWatchTest("WatchAcrossSplit", watchAcrossSplit)
	c.runWatchTest("WatchAcrossMove", watchAcrossMove)
	c.runWatchTest("WatchAfterLeaderChange", watchAfterLeaderChange)
	c.runWatchTest("SlowWatcherHoldsNobody", slowWatcherHoldsNobody)
	c.runWatchTest("WatchBehindCompaction", watchBehindCompaction)
}

// total returns the sum of a metric over all nodes.
func (c *cluster) total(name string) (sum float64) {
	for _, p := range c.Nodes {
		sum += p.metric("kiloraft_" + name)
	}
	return sum
}

func (c *watchTest) awaitTotal(name string, want float64) {
	c.t.Helper()
	c.waitFor(time.Minute, fmt.Sprint(name, " is ", want), func() bool { return c.total(name) == want })
}

func (c *watchTest) watch(o client.WatchOptions) *client.Watcher {
	c.t.Helper()
	w, err := c.cl.Watch(c.ctx, o)
	c.must(err)
	return w
}

// change identifies an event.
type change struct {
	revision client.Revision
	key      string
}

func (c *watchTest) put(key, value string) change {
	c.t.Helper()
	r, err := c.cl.Put(c.ctx, []byte(key), []byte(value))
	c.must(err)
	return change{r, key}
}

// readChanges reads until it has an event of a key.
func readChanges(w *client.Watcher, lastKey string) (got []change, err error) {
	for len(got) == 0 || got[len(got)-1].key != lastKey {
		res, err := w.Next()
		if err != nil {
			return nil, fmt.Errorf("after %d events: %w", len(got), err)
		}
		for i, e := range res.Events {
			if i == 0 && len(got) > 0 && got[len(got)-1].revision == e.Revision {
				return nil, fmt.Errorf("revision %d is in two responses", e.Revision)
			}
			got = append(got, change{e.Revision, string(e.Key)})
		}
	}
	return got, nil
}

func (c *watchTest) expect(w *client.Watcher, want ...change) {
	c.t.Helper()
	got, err := readChanges(w, want[len(want)-1].key)
	c.must(err)
	c.compare(got, want)
}

func (c *watchTest) compare(got, want []change) {
	c.t.Helper()
	for len(got) > 0 && len(want) > 0 && got[0] == want[0] {
		got, want = got[1:], want[1:]
	}
	if len(got)+len(want) > 0 {
		c.t.Fatalf("the events go on with %v, want %v", got[:min(3, len(got))], want[:min(3, len(want))])
	}
}

// watchThrough writes before, between and after some steps, also with transactions over two shards. Three watchers must get
// exactly these writes: one reads all the time, one only afterwards, and one is opened afterwards.
func (c *watchTest) watchThrough(steps ...func()) {
	live, stalled := c.watch(client.WatchOptions{}), c.watch(client.WatchOptions{BufferBytes: 4 << 10})
	read := sync.OnceValues(func() ([]change, error) { return readChanges(live, "end") })
	go read()
	var written [4][]change
	var writers sync.WaitGroup
	var count atomic.Int64
	var stopped atomic.Bool
	stop := func() { stopped.Store(true); writers.Wait() }
	defer stop()
	for i := range written {
		writers.Go(func() {
			for ; !stopped.Load(); time.Sleep(2 * time.Millisecond) {
				n := count.Add(1)
				ops := []client.BatchOp{client.PutOp([]byte{'a' + byte(n%26), byte(i)}, nil), client.PutOp([]byte{0xf0, byte(i)}, nil)}[:1+i%2]
				res, err := c.cl.Batch(c.ctx, client.BatchRequest{Then: ops})
				if err != nil {
					c.t.Error(err)
					return
				}
				for _, op := range ops {
					written[i] = append(written[i], change{res.Revision, string(op.Key)})
				}
			}
		})
	}
	for _, step := range append(steps, stop) {
		before := count.Load()
		c.waitFor(time.Minute, "more writes", func() bool { return count.Load() > before+30 })
		step()
	}
	want := append(slices.Concat(written[:]...), c.put("end", ""))
	slices.SortStableFunc(want, func(a, b change) int { return cmp.Compare(a.revision, b.revision) })
	got, err := read()
	c.must(err)
	c.compare(got, want)
	c.expect(stalled, want...)
	c.expect(c.watch(client.WatchOptions{From: live.From()}), want...)
}

// firstShard returns the shard of the key "a", when it has a leader.
func (c *watchTest) firstShard() (s localcluster.Shard) {
	c.waitFor(time.Minute, "a leader", func() bool { s = c.shardList()[1]; return s.Leader != 0 })
	return s
}

func watchAcrossSplit(c *watchTest) {
	c.watchThrough(
		func() { c.mustRun(nil, "shard", "split", "--at", "m") },
		func() { c.mustRun(nil, "shard", "split", "--at", "h", "--at", "q", "--at", `\xf0\x02`) })
}

// watchAcrossMove ends with a leader that has got the first events in a snapshot.
func watchAcrossMove(c *watchTest) {
	s, target := c.firstShard(), uint64(1)
	for s.HasReplicaOn(target) {
		target++
	}
	c.watchThrough(func() {
		c.mustRun(nil, "shard", "move", fmt.Sprint(s.ID), "--from", fmt.Sprint(s.Leader), "--to", fmt.Sprint(target), "--timeout", "60s")
		c.mustRun(nil, "shard", "transfer-leader", fmt.Sprint(s.ID), "--to", fmt.Sprint(target))
	})
}

func watchAfterLeaderChange(c *watchTest) {
	var killed *process
	c.watchThrough(func() {
		s := c.firstShard()
		followers := slices.DeleteFunc(s.Nodes(), func(n uint64) bool { return n == s.Leader })
		c.mustRun(nil, "shard", "transfer-leader", fmt.Sprint(s.ID), "--to", fmt.Sprint(followers[0]))
	}, func() {
		killed = c.leaderProcess(c.firstShard())
		killed.Kill()
	})
	killed.start()
	c.waitHealthy()
}

// slowWatcherHoldsNobody writes more than the rings hold. The writer and both watchers share their streams.
func slowWatcherHoldsNobody(c *watchTest) {
	slow, prompt := c.watch(client.WatchOptions{BufferBytes: 64 << 10}), c.watch(client.WatchOptions{})
	var want []change
	for i := range 48 {
		want = append(want, c.put(fmt.Sprint("a/", i), strings.Repeat("x", 256<<10)))
		c.expect(prompt, want[i])
	}
	c.awaitTotal("watches_behind", 1)
	if bytes := c.total("watch_ring_bytes"); bytes > 9<<20 { // the bound, and an event that has just arrived
		c.t.Errorf("the rings have %v bytes", bytes)
	}
	before := c.total("watch_disk_reads_total")
	if c.expect(slow, want...); c.total("watch_disk_reads_total") == before {
		c.t.Error("the events of the slow watcher were kept in memory")
	}
}

func watchBehindCompaction(c *watchTest) {
	key := []byte("compacted")
	quiet := c.watch(client.WatchOptions{Key: []byte("calm")})
	first, second := c.put(string(key), "1"), c.put(string(key), "2")
	c.put("compacted later", "") // GC thresholds stay below the last write
	c.mustRun(nil, "settings", "set", "kv.retention", "1s")
	c.waitFor(time.Minute, "the first put is compacted", func() bool { return errors.Is(errorOf(c.cl.GetAt(c.ctx, key, first.revision)), client.ErrCompacted) })
	c.mustRun(nil, "settings", "set", "kv.retention", "10m")
	c.awaitTotal("retention_seconds", float64(600*len(c.Nodes)))
	// The split drops the ring. It also makes a watch resume that began below the threshold, and has missed nothing.
	c.mustRun(nil, "shard", "split", "--at", "b")
	c.expect(quiet, c.put("calm", ""))

	_, err := c.watch(client.WatchOptions{Key: key, From: first.revision}).Next()
	compacted, ok := errors.AsType[*client.CompactedError](err)
	if !ok || !errors.Is(err, client.ErrCompacted) || compacted.Threshold != second.revision {
		c.t.Fatalf("%v, want the threshold %d", err, second.revision)
	}
	third := c.put(string(key), "3")
	c.expect(c.watch(client.WatchOptions{Key: key, From: compacted.Threshold + 1}), third)
	expectFailure(c.t, c.run("watch", "--key", string(key), "--from", "1"), 1, "compacted", fmt.Sprint(second.revision), "kv.retention")
}

func watchCommands(c *watchTest) {
	first, second, other := c.put("k", "1").revision, c.put("k", "2\n").revision, c.put("k\xff", "\xff").revision
	deleted, err := c.cl.Delete(c.ctx, []byte("k"))
	c.must(err)
	for args, want := range map[string]string{
		"--key k --prev --from 1": fmt.Sprintf("%d\tput\tk\t1\n%d\tput\tk\t2\\x0a\t1\n%d\tdel\tk\t\t2\\x0a\n", first, second, deleted),
		"a k --from 1":            "",
		"--from 1000000000000":    "",
		fmt.Sprint("--prefix k --prev -o json --from ", other): fmt.Sprintf(`{"type":"put","key":"k\\xff","value_base64":"/w==","revision":%d,"create_revision":%[1]d,"version":1}
{"type":"del","key":"k","revision":%d,"previous":{"type":"put","key":"k","value":"2\n","revision":%d,"create_revision":%d,"version":2}}
`, other, deleted, second, first),
	} {
		if o := c.run(strings.Fields("watch --once " + args)...); o != (output{Stdout: want}) {
			c.t.Errorf("%s: %+v, want %q", args, o, want)
		}
	}

	// A watch outlasts --timeout, prints each event at once, and takes Ctrl-C for a success.
	cmd := exec.CommandContext(c.ctx, binaryPath, "watch", "--key", "live", "--timeout", "2s", "--endpoints", c.EndpointList())
	out, err := cmd.StdoutPipe()
	c.must(err)
	c.awaitTotal("watches", 0)
	c.must(cmd.Start())
	c.awaitTotal("watches", 1)
	timeout := time.After(2200 * time.Millisecond)
	c.waitFor(time.Minute, "top shows the watch", func() bool { return strings.Contains(c.run("top").Stdout, "\nwatches: 1 ") })
	var report struct {
		Ops   int
		Watch struct{ Events int }
	}
	if c.mustRun(&report, "bench", "watch", "--watchers", "3", "--clients", "4", "--warmup", "0s", "--duration", "500ms"); report.Ops == 0 || report.Watch.Events != 3*report.Ops {
		c.t.Errorf("bench watch: %+v", report)
	}
	<-timeout
	want := fmt.Sprintf("%d\tput\tlive\tv\n", c.put("live", "v").revision)
	if line, err := bufio.NewReader(out).ReadString('\n'); line != want {
		c.t.Errorf("%q, %v; want %q", line, err, want)
	}
	c.must(errors.Join(cmd.Process.Signal(os.Interrupt), cmd.Wait()))
}
