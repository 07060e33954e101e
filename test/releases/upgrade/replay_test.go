//go:build releases

package upgrade

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// TestOldLogsReplay lets an old cluster record its logs, and applies them with the old state machine and with
// today's. A replica may apply a log with either binary, so every result and digest must be the same.
func TestOldLogsReplay(t *testing.T) {
	forVersions(t, clusterversion.V1, clusterversion.Newest, func(t *testing.T, old earlier) {
		base, recorded := recordLogs(t, old)
		replay := func(program string) []string {
			o := releasetest.Run(t, program, copyStore(base), copyStore(recorded))
			if o.Code != 0 {
				t.Fatalf("%s: exit code %d: %s", program, o.Code, o.Stderr)
			}
			return strings.Split(o.Stdout, "\n")
		}
		want, got := replay(releasetest.Program(t, old.Commit, "replay")), replay(todaysReplay)
		for i := range min(len(want), len(got)) {
			if got[i] != want[i] {
				t.Fatalf("today's state machine:\n%s\nthat of %s:\n%s", got[i], old.Commit, want[i])
			}
		}
		if len(got) != len(want) {
			t.Fatalf("today's replay has %d lines, and that of %s has %d", len(got), old.Commit, len(want))
		}
		expectCoverage(t, want, old.Version)
	})
}

// expectCoverage fails unless a replay has every kind of command that a log of cluster version 1 can have. From version 6 on
// a long range is deleted by a sweep instead.
func expectCoverage(t *testing.T, lines []string, version clusterversion.Version) {
	counts := map[string]int{}
	for _, line := range lines {
		_, line, _ = strings.Cut(line, ": ")
		if what, _, isResult := strings.Cut(line, " : "); isResult {
			for word := range strings.FieldsSeq(what) {
				counts[word]++
			}
		}
	}
	t.Logf("%d lines are the same: %v", len(lines), counts)
	wanted := []string{"membership", "retry", "lease", "dead-lease", "deletes-leased", "ranges", "else", "refused"}
	longDelete := shard.KindDeleteRange
	if version >= clusterversion.V6 {
		longDelete = shard.KindSweep
	}
	for _, kind := range []shard.Kind{shard.KindPut, shard.KindDelete, shard.KindIncrement, shard.KindCompareAndPut,
		shard.KindBatch, longDelete, shard.KindSetGCThreshold, shard.KindComputeDigest, shard.KindCompareDigest,
		shard.KindSplit, shard.KindPrepare, shard.KindResolve, shard.KindFence, shard.KindDecide, shard.KindForget} {
		wanted = append(wanted, fmt.Sprintf("kind=%d", kind))
	}
	for _, word := range wanted {
		if counts[word] == 0 {
			t.Errorf("the logs have no operation with %q", word)
		}
	}
}

// recordLogs returns two stopped nodes of an old cluster. base was stopped first. A leader truncates no short log that a
// follower lacks, so recorded has all entries since then.
func recordLogs(t *testing.T, old earlier) (base, recorded *node) {
	c := startOldCluster(t, old.binary, 3)
	base, recorded = c.Nodes[2], c.Nodes[0]
	base.Stop()
	c = c.through(c.Nodes[:2]...)

	cfg := loadConfig{name: "old", program: releasetest.Program(t, old.Commit, "load"), workers: 4, rate: lightRate}
	clients := c.startLoads(cfg)
	clients.progress() // within one shard
	c.splitFor(cfg)
	clients.progress()
	clients.finish()

	rarer := releasetest.Program(t, old.Commit, "testdata/rarer")
	run := func(command string) {
		if err := releasetest.Run(t, rarer, c.EndpointList(), command).Decode(nil); err != nil {
			t.Fatal(err)
		}
	}
	c.MustRun(nil, "shard", "split", "--at", "m")
	run("write")
	abandonParts(c, rarer, old)
	c.MustRun(nil, "settings", "set", "kv.retention", "1s")
	run("collect")
	changeMembersAndCheck(c)
	recorded.Stop() // which makes durable what it has applied
	c.Nodes[1].Kill()
	return base, recorded
}

// abandonParts kills the coordinators of transactions over two shards until a shard has had to ask for an outcome.
// Only that puts a fence into a log.
func abandonParts(c *cluster, rarer string, old earlier) {
	releasetest.Eventually(c.T, func() error {
		args := []string{c.EndpointList(), "abandon"}
		for _, n := range c.Nodes {
			args = append(args, fmt.Sprint(n.ProcessID()))
		}
		writer := releasetest.StartProcess(c.T, subprocess.Command(c.T.Context(), rarer, args...))
		for _, n := range c.Nodes {
			n.Process().Wait()
		}
		for _, n := range c.Nodes {
			n.Start(old.binary)
		}
		if err := writer.Wait().Decode(nil); err != nil {
			c.T.Fatal(err)
		}
		recovered := 0
		for _, n := range c.Nodes {
			n.AwaitReady()
			recovered += counter(n, "parts_recovered_total")
		}
		if recovered == 0 {
			return errors.New("no part has lost its coordinator")
		}
		return nil
	})
}

// changeMembersAndCheck removes the replica of the node that is down from a new shard, and compares the other two. That
// shard's log is too short to be truncated afterwards.
func changeMembersAndCheck(c *cluster) {
	var splits []struct {
		New uint64 `json:"new_shard"`
	}
	c.MustRun(&splits, "shard", "split", "--at", "z")
	id := fmt.Sprint(splits[0].New)
	c.MustRun(nil, "shard", "remove-replica", id, "--from", "3")
	for range 2 { // a follower may apply late; the second check makes both nodes apply all of the first
		releasetest.Eventually(c.T, func() error { return c.Run("debug", "check", id).Decode(nil) })
	}
}
