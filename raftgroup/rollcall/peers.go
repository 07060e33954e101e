package rollcall

import (
	"cmp"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// lateAfter is how long a peer may take to answer before others are called, too, and before it gets another call. It is
// longer than a round trip between the zones of a region.
const lateAfter = 2 * time.Millisecond

// peer is what a caller knows of another node.
type peer struct {
	node shard.NodeID

	called       moment        // of the last call
	calledAt     time.Duration // when that was sent
	pendingSince time.Duration // when the first call was sent since the peer had answered all

	answered  uint64 // the highest number, in any epoch
	epoch     uint64 // the newest that the peer has named
	confirmed moment // the last one at which that epoch is known to have lasted
}

func (c *Caller) peerLocked(node shard.NodeID) *peer {
	p := c.peers[node]
	if p == nil {
		p = &peer{node: node}
		c.peers[node] = p
	}
	return p
}

func (p *peer) noteAnswer(m Message) {
	p.answered = max(p.answered, m.Number)
	if m.Epoch > p.epoch {
		p.epoch, p.confirmed = m.Epoch, moment{}
	}
	if m.Epoch == p.epoch {
		p.confirmed = moment{max(p.confirmed.number, m.Number), max(p.confirmed.revision, m.Revision)}
	}
}

// confirms reports whether the peer's promise was in force at a moment that is late enough.
func (p *peer) confirms(promise Promise, needs moment) bool {
	return p.epoch == promise.Epoch && p.confirmed.covers(needs)
}

// hasAnswered reports whether the peer has confirmed or contradicted a promise of a claim.
func (p *peer) hasAnswered(x *claim) bool {
	return (p.answered >= x.needs.number || p.confirmed.covers(x.needs)) &&
		slices.ContainsFunc(x.promises, func(promise Promise) bool { return promise.Node == p.node })
}

func (p *peer) isPending() bool { return p.answered < p.called.number }

func (p *peer) isLate(now time.Duration) bool {
	return p.isPending() && now-p.pendingSince >= lateAfter
}

// rankLocked returns a copy of promises, with the nearest nodes first. It clears the epochs that have probably ended.
// Many groups have the same promises, so claims that share a call also share the result.
func (c *Caller) rankLocked(promises []Promise) []Promise {
	if n := len(c.claims); n > 0 && c.claims[n-1].needs.number > c.number && slices.Equal(promises, c.lastPromises) {
		return c.lastRanked
	}
	type ranked struct {
		Promise
		delay time.Duration
	}
	all := make([]ranked, 0, 8)
	for _, p := range promises {
		epoch, delay := c.cfg.Received(p.Node)
		if epoch != p.Epoch || !(p.Incoming || p.Outgoing) {
			p.Epoch = 0
		}
		all = append(all, ranked{p, delay})
	}
	slices.SortStableFunc(all, func(a, b ranked) int { return cmp.Compare(a.delay, b.delay) })
	sorted := make([]Promise, len(all))
	for i := range all {
		sorted[i] = all[i].Promise
	}
	c.lastPromises, c.lastRanked = append(c.lastPromises[:0], promises...), sorted
	return sorted
}

// wantLocked asks for the calls that a claim needs: those of the nearest quorum of punctual peers, and of the late ones
// that are nearer.
func (c *Caller) wantLocked(x *claim, now time.Duration) {
	punctual := make([]shard.NodeID, 0, 8)
	for _, promise := range x.promises {
		if promise.Epoch == 0 {
			continue
		}
		if HasQuorum(c.cfg.Node, x.promises, func(p Promise) bool { return slices.Contains(punctual, p.Node) }) {
			return
		}
		switch p := c.peerLocked(promise.Node); {
		case p.confirms(promise, x.needs):
			punctual = append(punctual, p.node)
		case p.answered < x.needs.number: // otherwise it has contradicted the claim
			c.wantPeerLocked(p, x.needs)
			if !p.isLate(now) {
				punctual = append(punctual, p.node)
			}
		}
	}
	x.wide = true
}

// repeatLocked asks for a new call of all peers that may still confirm a claim.
func (c *Caller) repeatLocked(x *claim) {
	x.wide = true
	for _, promise := range x.promises {
		if p := c.peerLocked(promise.Node); promise.Epoch != 0 && p.answered < x.needs.number {
			c.wantPeerLocked(p, moment{number: c.number + 1})
		}
	}
}

func (c *Caller) wantPeerLocked(p *peer, needs moment) {
	underWay := p.isPending() && p.called.covers(needs)
	if !underWay && !slices.Contains(c.wanted, p) {
		c.wanted = append(c.wanted, p)
		c.due.Store(true)
	}
}

// Flush sends the calls that Confirm has asked for. All claims that were made since the last Flush share them.
func (c *Caller) Flush() {
	if c.due.Load() {
		c.mu.Lock()
		c.unlockAndCall()
	}
}

// unlockAndCall calls the wanted peers, except those that are about to answer their last call.
func (c *Caller) unlockAndCall() {
	c.due.Store(false)
	if len(c.wanted) == 0 {
		c.mu.Unlock()
		return
	}
	c.number++
	c.sent.Store(c.number)
	now, m := c.now(), moment{c.number, c.cfg.NewestRevision()}
	nodes := make([]shard.NodeID, 0, 8)
	c.wanted = slices.DeleteFunc(c.wanted, func(p *peer) bool {
		switch {
		case !p.isPending():
			p.pendingSince = now
		case now-p.calledAt < lateAfter:
			return false
		}
		p.called, p.calledAt, nodes = m, now, append(nodes, p.node)
		return true
	})
	if len(c.wanted) > 0 {
		c.startTimerLocked()
	}
	c.mu.Unlock()
	c.calls.Add(uint64(len(nodes)))
	for _, node := range nodes {
		c.cfg.Send(node, Message{Kind: KindCall, Incarnation: c.cfg.Incarnation, Number: m.number, Revision: m.revision,
			Epoch: c.cfg.Granted(node)})
	}
}

// startTimerLocked lets widen run within lateAfter. The timer is never stopped, so a busy node starts few.
func (c *Caller) startTimerLocked() {
	if !c.timing {
		c.timing = true
		c.cfg.Env.AfterFunc(lateAfter, c.cfg.Queue, c.widen)
	}
}

// widen calls further peers in place of those that have become late, and ends the claims that have too few left.
func (c *Caller) widen() {
	c.mu.Lock()
	c.timing = false
	now := c.now()
	for i := range c.claims {
		if x := &c.claims[i]; !x.wide {
			c.wantLocked(x, now)
		}
	}
	if slices.ContainsFunc(c.claims, func(x claim) bool { return !x.wide }) {
		c.startTimerLocked()
	}
	c.unlockAndDecide(nil)
}
