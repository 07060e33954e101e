package node

import (
	"time"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// poller is the catalog.KV of a node's periodic reads. It marks them as polls (shard.Command.Poll), so that an idle
// cluster makes no roll calls.
//
// A leader whose clock has missed a pause answers a poll with an earlier state, as if the poll had been delayed. So a
// poll must not be the first read of something after a start, nor serve a caller that waits for a change.
type poller struct{ router *router.Router }

func (p poller) Do(c shard.Command, timeout time.Duration, done func(shard.Result, error)) (cancel func()) {
	c.Poll = true
	return p.router.Do(c, timeout, done)
}

// PollOracle finds out whether the meta shard has a leader that serves. It calls done once.
func (n *Node) PollOracle(done func(shard.Result, error)) {
	poller{n.router}.Do(shard.Command{Kind: shard.KindAllocate}, 0, done)
}
