package raftgroup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// The times of a traced cluster are fixed, so that a transcript changes only if the protocol does.
const (
	tracedLatency   = time.Millisecond / 2
	tracedSyncDelay = time.Millisecond
)

// trace records what the nodes of a cluster do, without a hook in the product. A tracedTransport tells it of messages,
// and a tracedMachine of applies. Before it notes either, and after each step, it looks at the engine's counters and at
// the groups for what has happened in between.
type trace struct {
	c      *cluster
	origin time.Duration // is printed as 0 ms
	only   *testNode     // is printed; nil: all are
	hidden []string      // kinds of messages that are only counted
	seen   map[*testNode]*seenNode

	current []*event // of the step that runs
	steps   []tracedStep
	omitted map[string]int // by kind of message
}

// event is something that a node does once for several groups, such as to write a batch or to send a frame.
type event struct {
	node    *testNode
	verb    string
	details []string
	frame   []byte
	// An ordered event keeps later details from joining earlier events, so the output shows what follows it.
	ordered bool
}

// tracedStep is the printed events of a step, or of equal steps of several nodes.
type tracedStep struct {
	at    time.Duration
	nodes string
	lines []string
}

// seenNode is a node as the trace has last found it.
type seenNode struct {
	commits, records, syncs uint64
	groups                  map[*Group]*seenGroup
	staged                  []string // by its machines, in a batch that is not committed yet
}

type seenGroup struct {
	asleep      bool
	first, last uint64 // of the log
	term, vote  uint64
}

func newTrace(c *cluster) *trace {
	return &trace{c: c, seen: map[*testNode]*seenNode{}, omitted: map[string]int{}}
}

// watch begins to follow a node that has just started.
func (t *trace) watch(n *testNode) {
	stats := n.engine.Stats()
	t.seen[n] = &seenNode{commits: stats.Commits, records: stats.Records, syncs: stats.WALSyncs,
		groups: map[*Group]*seenGroup{}}
	for _, g := range n.host.Groups() {
		t.seen[n].groups[g] = seeGroup(g)
	}
}

func seeGroup(g *Group) *seenGroup {
	s := &seenGroup{asleep: g.Status().Asleep, term: g.log.HardState().Term, vote: g.log.HardState().Vote}
	s.first, _ = g.log.FirstIndex() // neither fails
	s.last, _ = g.log.LastIndex()
	return s
}

// run runs the cluster for some time, and returns what has happened.
func (t *trace) run(d time.Duration) string {
	t.c.env.Run(d, func() bool {
		t.endStep()
		return false
	})
	var b strings.Builder
	for _, s := range t.steps {
		head := fmt.Sprintf("%.1f ms", (s.at-t.origin).Seconds()*1000)
		head = fmt.Sprintf("%-10s %s", head, s.nodes)
		for _, line := range s.lines {
			fmt.Fprintf(&b, "%-17s %s\n", head, line)
			head = ""
		}
	}
	for _, kind := range t.hidden {
		if t.omitted[kind] > 0 {
			fmt.Fprintf(&b, "(hidden: %s, %d messages)\n", kind, t.omitted[kind])
		}
	}
	t.steps = nil
	clear(t.omitted)
	return b.String()
}

// note records a detail of something that a node does now.
func (t *trace) note(n *testNode, verb, detail string) {
	t.look(n)
	t.add(n, verb, detail)
}

func (t *trace) add(n *testNode, verb, detail string) {
	e := t.event(n, verb)
	e.details = append(e.details, detail)
}

// event returns the event of this step that a detail joins, or a new one.
func (t *trace) event(n *testNode, verb string) *event {
	for _, e := range slices.Backward(t.current) {
		if e.ordered {
			break
		}
		if e.node == n && e.verb == verb {
			return e
		}
	}
	t.current = append(t.current, &event{node: n, verb: verb})
	return t.current[len(t.current)-1]
}

// look records what a node has done unnoticed since the last look.
func (t *trace) look(n *testNode) {
	seen := t.seen[n]
	if n.host == nil || seen == nil {
		return
	}
	stats := n.engine.Stats()
	for ; seen.syncs < stats.WALSyncs; seen.syncs++ {
		t.current = append(t.current, &event{node: n, verb: "sync", ordered: true})
	}
	groups := n.host.sortedGroups()
	for _, g := range groups {
		if seen.groups[g] == nil {
			seen.groups[g] = seeGroup(g)
		}
		if s, asleep := seen.groups[g], g.Status().Asleep; asleep != s.asleep {
			s.asleep = asleep
			t.add(n, map[bool]string{true: "fall asleep", false: "wake"}[asleep], fmt.Sprintf("s%d", g.Shard()))
		}
	}
	batches := stats.Commits - seen.commits
	if batches == 0 {
		return // what the logs show is only staged
	}
	e := &event{node: n, verb: "write batch", details: seen.staged, ordered: true}
	if batches > 1 {
		e.verb = fmt.Sprintf("write %d batches", batches)
	}
	for _, g := range groups {
		now := seeGroup(g)
		if changes := now.changesSince(seen.groups[g]); changes != "" {
			e.details = append(e.details, fmt.Sprintf("s%d %s", g.Shard(), changes))
		}
		seen.groups[g] = now
	}
	if stats.Records == seen.records {
		e.details = append(e.details, "empty, only to get a sync")
	}
	seen.commits, seen.records, seen.staged = stats.Commits, stats.Records, nil
	t.current = append(t.current, e)
}

// changesSince describes the writes to a group's log.
func (s *seenGroup) changesSince(old *seenGroup) string {
	var changes []string
	if s.term != old.term {
		changes = append(changes, fmt.Sprintf("term %d", s.term))
	}
	if s.vote != 0 && (s.vote != old.vote || s.term != old.term) {
		changes = append(changes, fmt.Sprintf("vote for n%d", s.vote))
	}
	if first := max(old.last+1, s.first); first <= s.last {
		changes = append(changes, "append "+indexRange(first, s.last))
	}
	if s.first != old.first {
		changes = append(changes, fmt.Sprintf("truncate the log up to %d", s.first-1))
	}
	return strings.Join(changes, ", ")
}

func indexRange(first, last uint64) string {
	if first == last {
		return fmt.Sprint(first)
	}
	return fmt.Sprintf("%d-%d", first, last)
}

// endStep turns the events of the last step into lines. What two nodes do alike at the same time is printed once.
func (t *trace) endStep() {
	for _, n := range t.c.nodes {
		t.look(n)
		s := tracedStep{at: t.c.env.Now(), nodes: fmt.Sprintf("n%d", n.id), lines: t.lines(n)}
		last := len(t.steps) - 1
		switch {
		case len(s.lines) == 0: // the usual case: another node's step, or a tick
		case t.only != nil && t.only != n: // not asked for
		case last >= 0 && t.steps[last].at == s.at && slices.Equal(t.steps[last].lines, s.lines):
			t.steps[last].nodes += "," + s.nodes
		default:
			t.steps = append(t.steps, s)
		}
	}
	t.current = nil
}

// lines prints a node's events in the last step. Equal frames to two nodes are printed once.
func (t *trace) lines(n *testNode) (lines []string) {
	var events []event
	for _, e := range t.current {
		peer, sends := strings.CutPrefix(e.verb, "send to ")
		last := len(events) - 1
		switch {
		case e.node != n: // printed with that node
		case sends && e.details == nil: // all its messages are hidden
		case sends && last >= 0 && events[last].frame != nil && slices.Equal(events[last].details, e.details):
			events[last].verb += "," + peer
		default:
			events = append(events, *e)
		}
	}
	for _, e := range events {
		if e.verb == "wake" || e.verb == "fall asleep" || e.details == nil {
			e.details = []string{strings.Join(e.details, " ")}
		}
		for _, detail := range e.details {
			lines = append(lines, strings.TrimRight(fmt.Sprintf("%-17s %s", e.verb, detail), " "))
			e.verb = ""
		}
	}
	return lines
}

// tracedMachine is a testMachine that can also merge, and reports what it is called for.
type tracedMachine struct {
	*testMachine
	s   *transcript
	n   *testNode
	ops []string // applied since the last EndApply
}

type newMachineFunc = func(*Group, *storage.ReplicaState) (Machine, error)

func (s *transcript) traceMachines(n *testNode, newMachine newMachineFunc) newMachineFunc {
	delete(s.trace.seen, n) // of the last incarnation
	return func(g *Group, state *storage.ReplicaState) (Machine, error) {
		inner, err := newMachine(g, state)
		m := &tracedMachine{testMachine: inner.(*testMachine), s: s, n: n}
		if state == nil {
			m.note("start replica", "without a state")
		} else {
			m.note("start replica", describeDescriptor(&state.Descriptor))
		}
		return m, err
	}
}

func (m *tracedMachine) note(verb, detail string) {
	m.s.trace.note(m.n, verb, strings.TrimSpace(fmt.Sprintf("s%d %s", m.g.Shard(), detail)))
}

// stage notes a detail of the next batch.
func (m *tracedMachine) stage(detail string) {
	seen := m.s.trace.seen[m.n]
	seen.staged = append(seen.staged, fmt.Sprintf("s%d %s", m.g.Shard(), detail))
}

func (m *tracedMachine) MayWait(op []byte) bool {
	return m.testMachine.MayWait(op) && m.s.merges[string(op)] == nil
}

func (m *tracedMachine) Apply(b *storage.Batch, at Position, op []byte) (res Result, err error) {
	text, epoch := string(op), m.Descriptor().Epoch
	switch split, merge := m.s.splits[text], m.s.merges[text]; {
	case split != "":
		res, err = m.testMachine.Apply(b, at, []byte(split))
	case merge != nil:
		res = m.merge(merge)
	default:
		res, err = m.testMachine.Apply(b, at, op)
	}
	if m.Descriptor().Epoch != epoch {
		text += ", now " + describeDescriptor(m.Descriptor())
	}
	m.ops = append(m.ops, text)
	return res, err
}

func (m *tracedMachine) merge(c *shard.Command) (res Result) {
	next, err := m.Descriptor().AfterMergeCommand(c)
	if err != nil {
		return Result{Err: err}
	}
	m.state.Descriptor = next
	if c.Kind == shard.KindCommitMerge {
		res.Absorbed = &c.Merge.Right
		m.state.LastRevision = max(m.state.LastRevision, m.n.machine(c.Merge.Right.ID).state.LastRevision)
	}
	return res
}

func (m *tracedMachine) EndApply(b *storage.Batch, at Position) {
	m.s.trace.look(m.n) // for the batch of appends
	text := "apply " + indexRange(m.Applied().Index+1, at.Index)
	if len(m.ops) > 0 {
		text += ": " + strings.Join(m.ops, " ")
	}
	m.stage(text)
	m.ops = nil
	m.testMachine.EndApply(b, at)
}

func (m *tracedMachine) Published() {
	m.s.trace.look(m.n) // for the batch of applies
	m.testMachine.Published()
}

func (m *tracedMachine) InstallEnd(state *storage.ReplicaState) {
	m.testMachine.InstallEnd(state)
	if state == nil {
		return
	}
	seen, now := m.s.trace.seen[m.n], seeGroup(m.g)
	seen.groups[m.g].first, seen.groups[m.g].last = now.first, now.last // the log begins anew
	text := fmt.Sprintf("%s at index %d", describeDescriptor(&state.Descriptor), state.Applied)
	if m.n.engine.Stats().Commits == seen.commits {
		m.note("load state", text) // which another group has written
		return
	}
	m.stage("install " + text)
	m.s.trace.look(m.n)
}

func (m *tracedMachine) LeaderChanged(l Leadership) {
	switch {
	case l.Leading:
		m.note("serve", fmt.Sprintf("as the leader of term %d", l.Term))
	case m.leadership.Leading:
		m.note("step down", "")
	}
	m.testMachine.LeaderChanged(l)
}

func (m *tracedMachine) Removed() {
	m.stage("erase the replica")
	m.s.trace.look(m.n)
	m.testMachine.Removed()
}

func describeDescriptor(d *shard.Descriptor) string {
	prefix := len(testKey(keyBase, ""))
	text := fmt.Sprintf("[%s,%s)", d.Span.Start[prefix:], d.Span.End[prefix:])
	if d.Merge.Phase != shard.NoMerge {
		text += " " + d.Merge.Phase.String()
	}
	return text
}
