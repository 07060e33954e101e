package raftgroup

import (
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
)

// pause stops a node's process: none of its steps run until resume. They are not lost, and
// neither is what arrives meanwhile. Its clock goes on.
func (p *process) pause() { p.paused, p.pausedAt = true, p.Env.Now() }

// resume lets a paused process go on, with the steps that were due first.
func (p *process) resume() {
	if p.paused {
		p.paused = false
		p.pauses += p.Env.Now() - p.pausedAt
	}
	held := p.held
	p.held = nil
	for _, h := range held {
		h.q.Submit(h.step)
	}
}

// pausedLeaderReads stops a leader's process until another leader has been elected and has written. When
// it goes on it assumes that it leads, and its groups' clocks have not advanced. It finds reads in its
// mailbox, alone or together with messages of its followers. None of these reads may be answered with the
// value from before the write.
func pausedLeaderReads(t testing.TB, trust rollcall.Trust) error {
	return atSomeTime(func(t testing.TB, seed uint64) error { return readAfterAPause(t, seed, trust) })(t)
}

func readAfterAPause(t testing.TB, seed uint64, trust rollcall.Trust) error {
	c := newCluster(t, 200+seed, 3)
	c.trust = trust
	old, _, _ := c.startShard()
	term := old.machine(5).leadership.Term
	before := old.read(5, "k") // its round may be running when the process is paused
	if seed%3 == 0 {
		c.until("a read before", before.done)
	}
	old.env.pause()
	if seed%2 == 0 { // it hears nothing until it has gone on
		c.isolate(old.id)
	}
	c.until("another leads", func() bool { n := c.leader(5); return n != nil && n != old })
	c.put(5, "k=new")
	if m := old.machine(5); !m.leadership.Leading || m.leadership.Term != term {
		t.Fatalf("seed %d: the paused leader has heard of its successor", seed)
	}
	var late []*outcome
	for range 3 {
		late = append(late, old.read(5, "k"))
	}
	old.env.resume()
	for range 5 { // some more, while it learns of its successor
		late = append(late, old.read(5, "k"))
		c.env.Step()
	}
	c.heal()
	for i, o := range late {
		c.until("a late read is over", o.done)
		if o.err == nil && o.value != "new" {
			return fmt.Errorf("seed %d: read %d of the paused leader gave %q", seed, i, o.value)
		}
	}
	c.mustRead(5, "k", "new")
	c.mustAgree(5)
	return nil
}
