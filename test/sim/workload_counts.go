package sim

import (
	"time"

	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
)

// countConfig returns a node's configuration of counts. Segments are tiny, so that a few keys take every path of the index. Every third
// start has a budget that is too small. Each count is compared with a walk, also one whose answer reaches no client.
func (c *Cluster) countConfig(n *Node) replica.CountConfig {
	return replica.CountConfig{
		SegmentKeys: []int{1, 2, 4, 7}[c.loop.rand.IntN(4)],
		Bytes:       []int64{0, 0, 3000}[c.loop.rand.IntN(3)],
		Mismatch:    func(err error) { c.checker.Fail("%s: %v", n.Name, err) },
	}
}

// countAtRevision counts the keys of a random range, page by page. checkCount compares each page with the logs.
func (wc *workloadClient) countAtRevision(rev shard.Revision, anyReplica bool, timeout time.Duration, then func()) {
	keys, random := wc.workload.keys, wc.workload.cluster.loop.rand
	cmd := shard.Command{Kind: shard.KindScan, Start: shard.UserSpan().Start, End: shard.UserSpan().End, Revision: rev, AnyReplica: anyReplica, CountOnly: true}
	first, last := random.IntN(len(keys)), random.IntN(len(keys))
	if random.IntN(2) == 0 {
		cmd.Start = keys[first]
	}
	if first < last && random.IntN(2) == 0 {
		cmd.End = keys[last]
	}
	wc.scanAllPages(cmd, timeout, then)
}
