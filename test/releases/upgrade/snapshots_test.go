//go:build releases

package upgrade

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/test/releases/releasetest"
)

// The founder has the only replicas, so the nodes that join get their snapshots from its binary.

func TestSnapshotsFromOldToNew(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		testSnapshots(found(t, old.binary), today, old)
	})
}

func TestSnapshotsFromNewToOld(t *testing.T) {
	forEarlierVersions(t, func(t *testing.T, old earlier) {
		testSnapshots(found(t, today, "--cluster-version", fmt.Sprint(uint32(old.Version))), old.binary, old)
	})
}

// testSnapshots fills a cluster of one node, lets two nodes of another binary join, and reads all from these.
func testSnapshots(c *cluster, receiver string, old earlier) {
	t, ctx, founder, kv := c.T, c.T.Context(), c.Nodes[0], c.client()
	// A small snapshot is installed as a batch, a large one as a table.
	c.MustRun(nil, "shard", "split", "--at", "small")
	const shards = 3 // with the meta shard
	lease, err := kv.Grant(ctx, 10*releasetest.Patience)
	if err != nil {
		t.Fatal(err)
	}
	var written []client.KeyValue
	put := func(key string, size int, options ...client.CallOption) {
		w := client.KeyValue{Key: []byte(key), Value: make([]byte, size)}
		_, _ = rand.NewChaCha8([32]byte{byte(len(written))}).Read(w.Value) // it never fails
		if w.Revision, err = kv.Put(ctx, w.Key, w.Value, options...); err != nil {
			t.Fatal(err)
		}
		written = append(written, w)
	}
	for prefix, size := range map[string]int{"large": 256 << 10, "small": 10} {
		for i := range 12 {
			put(fmt.Sprint(prefix, i%8), size) // some keys have two versions
		}
		put(prefix+" leased", size, client.WithLease(lease.ID))
		if _, err := kv.Delete(ctx, []byte(prefix+"7")); err != nil {
			t.Fatal(err)
		}
	}

	receivers := c.through(c.join(receiver), c.join(receiver))
	c.AwaitHealthy()
	c.awaitVersion("mixed", old.Version)
	c.CompareReplicas()
	releasetest.Eventually(t, func() error {
		if sent := counter(founder, "snapshots_sent_total"); sent < shards {
			return fmt.Errorf("the founder has sent %d snapshots of %d shards", sent, shards)
		}
		return nil
	})
	for _, n := range receivers.Nodes {
		if installed, ingested := counter(n, "snapshots_installed_total"), counter(n, "ingests_total"); installed <= ingested || ingested == 0 {
			t.Errorf("a node has installed %d snapshots, %d of them as tables; want both kinds", installed, ingested)
		}
	}

	founder.Stop()
	kv = receivers.client()
	for _, w := range written {
		if got, err := kv.GetAt(ctx, w.Key, w.Revision); err != nil || !bytes.Equal(got.Value, w.Value) {
			t.Errorf("%s at revision %d has another value than was written, or an error: %v", w.Key, w.Revision, err)
		}
	}
	if err := kv.Revoke(ctx, lease.ID); err != nil {
		t.Fatal(err)
	}
	if keys, err := kv.Count(ctx, nil, nil, 0); err != nil || keys != 2*7 {
		t.Errorf("%d keys are left without the deleted and the leased ones, want 14: %v", keys, err)
	}
}
