package raftgroup

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// A transfer stops the shard's writes. They must not wait an election timeout for a target whose node is known to be
// gone.
func TestTransferToANodeThatIsGone(t *testing.T) {
	for name, x := range map[string]struct {
		refusedBefore bool // the transfer begins
		lacksAnEntry  bool
		keepsTerm     bool
		pauseMax      time.Duration
	}{
		"is refused":                  {refusedBefore: true, keepsTerm: true, pauseMax: 50 * time.Millisecond},
		"is aborted before the order": {lacksAnEntry: true, keepsTerm: true, pauseMax: 200 * time.Millisecond},
		"fails after the order":       {pauseMax: 350 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			c := newActiveCluster(t, 340, 3, nil)
			l, target, _ := c.startSettled()
			c.put(5, "k=v")
			c.mustAgree(5)
			term, _ := l.group(5).raft.leads()
			target.crash()
			if x.lacksAnEntry {
				c.put(5, "k=w")
			}
			if x.refusedBefore {
				c.refuse(target)
			}
			o := l.transfer(5, shard.ReplicaID(target.id))
			c.runFor(10 * time.Millisecond)
			if o.done() != x.refusedBefore {
				t.Fatalf("answered %d times at once: %v", o.calls, o.err)
			}
			c.refuse(target)
			began := l.env.Now()
			c.until("the transfer ends", o.done)
			c.put(5, "k=x")
			if pause := l.env.Now() - began; o.err == nil || pause > x.pauseMax {
				t.Errorf("writes have waited %v for a transfer that ended with %v", pause, o.err)
			}
			c.runFor(time.Second)
			g := c.waitLeader(5).group(5)
			if after, _ := g.raft.leads(); (after == term) != x.keepsTerm || !g.hasLease() {
				t.Errorf("term %d has become %d; has a lease: %t", term, after, g.hasLease())
			}
		})
	}
}
