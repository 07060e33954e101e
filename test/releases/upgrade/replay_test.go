//go:build releases

package upgrade

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// TestOldLogsReplay lets an old cluster record its logs, and applies them with the old state machine and with
// today's. Replicas of both binaries apply one log during an upgrade, so every result and digest must be the same.
func TestOldLogsReplay(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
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
	for kind := range 256 {
		switch c := (shard.Command{Kind: shard.Kind(kind)}); {
		case c.Kind == shard.KindDeleteRange && version >= clusterversion.V6:
			wanted = append(wanted, fmt.Sprintf("kind=%d", shard.KindSweep))
		case c.Kind.IsWrite() && c.Kind <= shard.KindForget: // those of cluster version 1
			wanted = append(wanted, fmt.Sprintf("kind=%d", kind))
		}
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
	c := startCluster(t, old.binary, 3)
	base, recorded = c.Nodes[2], c.Nodes[0]
	base.Stop()
	c = c.through(c.Nodes[:2]...)

	cfg := loadConfig{name: "old", program: releasetest.Program(t, old.Commit, "load"), workers: 4, rate: lightRate}
	clients := c.startLoads(cfg)
	clients.progress() // within one shard
	c.splitFor(cfg)
	clients.progress()
	clients.finish()

	kv := c.client()
	c.MustRun(nil, "shard", "split", "--at", "m")
	writeRarerCommands(t, kv, "a", "b") // in one shard
	writeRarerCommands(t, kv, "c", "x") // in two
	deleteLongRange(t, kv)
	abandonParts(c, kv, old)
	advanceGCThreshold(c, kv)
	changeMembersAndCheck(c)
	recorded.Stop() // which makes durable what it has applied
	c.Nodes[1].Kill()
	return base, recorded
}

// writeRarerCommands writes what command load does not, to keys with two prefixes. Each write is sent twice under one
// operation ID, so that the second attempt has to find the first.
func writeRarerCommands(t *testing.T, kv *client.Client, a, b string) {
	ctx := t.Context()
	key := func(prefix string, i int) []byte { return fmt.Append(nil, prefix, i) }
	twice := func(want error, write func(client.CallOption) error) {
		t.Helper()
		op, err := kv.NewOperation(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := write(client.WithOperation(op)); !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
		}
	}
	batch := func(want error, request client.BatchRequest) {
		t.Helper()
		twice(want, func(op client.CallOption) error { return second(kv.Batch(ctx, request, op)) })
	}
	for i := range 6 {
		twice(nil, func(op client.CallOption) error { return second(kv.Put(ctx, key(a, i), key("value", i), op)) })
		batch(nil, client.BatchRequest{Then: []client.BatchOp{client.PutOp(key(b, i), nil), client.GetOp(key(a, i))}})
	}
	twice(nil, func(op client.CallOption) error { return second(kv.Delete(ctx, key(a, 0), op)) })
	for _, condition := range []client.Condition{client.IfPresent(), client.IfAbsent(), client.IfValue(key("value", 1)), client.IfRevision(1)} {
		compares := []client.Compare{{Key: key(a, 1), If: condition}}
		then := []client.BatchOp{client.ScanOp(key(a, 0), key(a, 9)), client.DeleteRangeOp(key(b, 0), key(b, 2))}
		batch(nil, client.BatchRequest{Compares: compares, Then: then})
		batch(nil, client.BatchRequest{Compares: compares, Then: then, Else: []client.BatchOp{client.PutOp(key(b, 1), nil), client.DeleteOp(key(a, 2))}})
	}
	batch(nil, client.BatchRequest{Compares: []client.Compare{client.Unchanged(key(b, 0), key(b, 9), 1)}, Then: []client.BatchOp{client.DeleteOp(key(a, 1))}})
	leased := client.PutOp(key(b, 7), nil)
	leased.Lease = 12345 // was never granted
	batch(client.ErrLeaseNotFound, client.BatchRequest{Compares: []client.Compare{{Key: key(a, 7), If: client.IfAbsent()}}, Then: []client.BatchOp{leased}})
}

// deleteLongRange deletes more keys than a batch can, for which there is a command of its own.
func deleteLongRange(t *testing.T, kv *client.Client) {
	const perBatch = 100
	for first := 0; first <= shard.DeleteRangeMax; first += perBatch {
		var request client.BatchRequest
		for i := range perBatch {
			request.Then = append(request.Then, client.PutOp(fmt.Append(nil, "e", first+i), nil))
		}
		if _, err := kv.Batch(t.Context(), request); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := kv.DeleteRange(t.Context(), []byte("e"), []byte("f")); err != nil {
		t.Fatal(err)
	}
}

func second[T any](_ T, err error) error { return err }

// abandonParts kills the coordinators of transactions over two shards until a shard has had to ask for an outcome.
// Only that puts a fence into a log. The client repeats what was in flight.
func abandonParts(c *cluster, kv *client.Client, old earlier) {
	const writers, batches = 32, 4
	releasetest.Eventually(c.T, func() error {
		var writing sync.WaitGroup
		written := make(chan struct{}, writers*batches)
		for w := range writers {
			writing.Go(func() {
				for range batches {
					request := client.BatchRequest{Then: []client.BatchOp{client.PutOp(fmt.Append(nil, "d", w), nil), client.PutOp(fmt.Append(nil, "y", w), nil)}}
					if _, err := kv.Batch(c.T.Context(), request); err != nil {
						c.T.Error(err)
					}
					written <- struct{}{}
				}
			})
		}
		for range writers + writers/2 {
			<-written
		}
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start(old.binary)
		}
		writing.Wait()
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

// advanceGCThreshold writes until the leaders have proposed a threshold. A retry from before it is then refused.
func advanceGCThreshold(c *cluster, kv *client.Client) {
	ctx, key := c.T.Context(), []byte("y garbage")
	op, err := kv.NewOperation(ctx)
	if err != nil {
		c.T.Fatal(err)
	}
	c.MustRun(nil, "settings", "set", "kv.retention", "1s")
	releasetest.Eventually(c.T, func() error {
		if _, err := kv.Put(ctx, key, nil); err != nil {
			c.T.Fatal(err)
		}
		if _, err := kv.Delete(ctx, key, client.WithOperation(op)); !errors.As(err, new(*client.OutcomeLostError)) {
			return fmt.Errorf("a retry from before the retention gets %v", err)
		}
		return nil
	})
}
