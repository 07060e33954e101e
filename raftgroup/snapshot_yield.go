package raftgroup

import (
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// yieldingHoldDivisor ends the rests of a snapshot when it has used a third of the time or of the bytes for which the log
// is kept for its receiver. Otherwise a large or busy shard could need one snapshot after the other.
const yieldingHoldDivisor = 3

// yieldingChunks are the chunks of a large snapshot to a learner, which may yield to clients (Config.SnapshotRest).
type yieldingChunks struct {
	ChunkSource
	g        *Group
	term     uint64
	openedAt time.Duration

	// Of the last chunk:
	bytes int
	took  time.Duration
}

// Next fails once the leader has changed. The receiver would discard the snapshot, and takes no other one until then.
func (c *yieldingChunks) Next() ([]byte, error) {
	if c.g.Term() != c.term {
		return nil, fmt.Errorf("term %d, in which the snapshot began, has ended: %w", c.term, shard.ErrDropped)
	}
	began := c.g.host.env.Now()
	chunk, err := c.ChunkSource.Next()
	c.bytes, c.took = len(chunk), c.g.host.env.Now()-began
	return chunk, err
}

func (c *yieldingChunks) Rest() time.Duration {
	cfg := &c.g.host.cfg
	if cfg.Env.Now()-c.openedAt > snapshotHoldsTicks*cfg.Tick/yieldingHoldDivisor ||
		c.g.Status().LogBytes > snapshotHoldsTimes*cfg.LogBytesMax/yieldingHoldDivisor {
		return 0
	}
	return cfg.SnapshotRest(c.bytes, c.took)
}
