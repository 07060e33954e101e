package maintenance

import (
	"slices"

	"github.com/kiloraft/kiloraft/replica/splitkey"
	"github.com/kiloraft/kiloraft/shard"
)

// A few hundred scans per second can use as much CPU as many thousands of gets. So for splits, merges and the balance
// of leaders, a large read counts as additional requests, called extra reads. They have their own counter and sample,
// because the published rates and the hot keys are about real requests.
const (
	// A read counts as one extra read for every rowsPerExtraRead rows. Every bytesPerRow of its result add a row.
	rowsPerExtraRead = 16
	bytesPerRow      = 1 << 10
)

// CountRows follows CountRead, and counts the read's extra reads. walked is the number of keys that it has read only to
// count them. A read that any replica may serve has none: it would not follow the leader to another node.
func (t *Tracker) CountRows(c *shard.Command, res *shard.Result, walked uint64) {
	if c.AnyReplica {
		return
	}
	rows := len(res.Rows) + res.Bytes()/bytesPerRow
	for i := range res.Results {
		rows += max(len(res.Results[i].Rows), 1)
	}
	extra := (uint64(rows) + walked) / rowsPerExtraRead
	if extra == 0 {
		return
	}
	t.load.extraReads.Add(extra)
	if s := t.load.extraSampler.Load(); s != nil {
		s.AddWeighted(int64(extra), func() (start, end []byte) { return splitkey.AccessedKeys(c, res.Resume) })
	}
}

// recentRates has a rate for each of the last ticks, the newest first. Its median ignores a single large list, which
// would raise an average enough to move leaders and to postpone merges.
type recentRates [9]float64

func (r *recentRates) add(rate float64) {
	copy(r[1:], r[:])
	r[0] = rate
}

func (r *recentRates) median() float64 {
	sorted := *r
	slices.Sort(sorted[:])
	return sorted[len(sorted)/2]
}
