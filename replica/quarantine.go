package replica

import (
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
)

// Package shard/quarantine says which data is in doubt. A leader with such data is barred: it counts as elected and
// not ready. So it takes no request, feeds no watch, and runs no oracle, lessor or placement. It only proposes checks.

// withheld reports whether a quarantine keeps the replica from serving reads.
func (r *Replica) withheld(d *shard.Descriptor) bool {
	spans := r.store.cfg.Quarantine
	return spans.Holds(d.Span) && !(spans.Of(d.Span).MayLead() && r.leadership.Load().Leading)
}

func (r *Replica) mayLead() bool {
	d := r.descriptor.Load()
	return d == nil || r.store.cfg.Quarantine.Of(d.Span).MayLead()
}

// barLeader returns what the replica makes of its group's leadership.
func (m stateMachine) barLeader(l raftgroup.Leadership) raftgroup.Leadership {
	barred := l.Leading && !m.mayLead()
	m.barred.Store(barred)
	l.Leading = l.Leading && !barred
	return l
}

// followQuarantine bars or readmits a leader whose level or span has changed. It runs on the group's turn.
func (m stateMachine) followQuarantine() {
	l := *m.leadership.Load()
	if (l.Leading || m.barred.Load()) && l.Leading != m.mayLead() {
		l.Leading = true
		m.LeaderChanged(l)
	}
}

func (g *registry) quarantineChanged(span shard.Span) {
	for r := range g.within(span) {
		r.group.RunOnTurn(stateMachine{r}.followQuarantine, func(error) {})
	}
}
