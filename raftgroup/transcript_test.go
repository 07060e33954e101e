package raftgroup

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/kiloraft/kiloraft/raftgroup/rollcall"
	"github.com/kiloraft/kiloraft/shard"
)

// transcript interprets the commands of a file that shows every message. testdata/round.txt explains the output.
//
//	trace [log-bytes=N] [revision=N]    starts three nodes, and waits until all groups sleep
//	s5 [a,m) leader=n1 a=1              one line for each shard, with its keys
//
//	propose node=N                      all lines at once
//	s5 a=1                              or "split at m into s6", or a step of a merge: "begin merge with s6",
//	                                    "freeze for s5", "commit merge with s6"
//
//	read node=N [revision=N]            all lines at once
//	s5 a
//
//	wait | crash node=N | start node=N | isolate node=N
//	hide [support] [inquiries]          counts these messages from now on, instead of printing them
//	replicas                            what each node's store has
//
// The commands from propose to isolate print what happens in the next 20 ms, or in the time of their argument "for".
// With "only=N" they print what that node does, and with "quietly" nothing.
type transcript struct {
	c     *cluster
	trace *trace
	// The log has the file's short text of a split or a merge. These are the whole operations, by that text.
	splits map[string]string
	merges map[string]*shard.Command
}

// keyBase is the shard whose testSpan holds all keys of a transcript, so that its shards can be neighbours.
const keyBase shard.ID = 5

func newTranscript(t *testing.T, d *datadriven.TestData) *transcript {
	c := newCluster(t, 1, 3)
	c.env.Shuffle, c.syncDelay = false, tracedSyncDelay
	s := &transcript{c: c, trace: newTrace(c), splits: map[string]string{}, merges: map[string]*shard.Command{}}
	var logBytes int64
	var revision uint64
	d.MaybeScanArgs(t, "log-bytes", &logBytes)
	d.MaybeScanArgs(t, "revision", &revision)
	c.config = func(cfg *Config) {
		n, newMachine := c.node(cfg.Node), cfg.NewMachine
		cfg.LogBytesMax, cfg.Pinned = logBytes, n.pinned
		cfg.NewestRevision = func() shard.Revision { return shard.Revision(revision) }
		cfg.Transport = &tracedTransport{s.trace, n}
		cfg.NewMachine = s.traceMachines(n, newMachine)
		cfg.OnUnreachable = func(nodes []shard.NodeID) {
			for _, node := range nodes {
				s.trace.note(n, "end support", fmt.Sprintf("for n%d", node))
			}
		}
	}
	var campaigns, puts []func()
	for line := range strings.Lines(d.Input) {
		var id shard.ID
		var start, end string
		var leader shard.NodeID
		if _, err := fmt.Sscanf(line, "s%d [%1s,%1s) leader=n%d", &id, &start, &end, &leader); err != nil {
			d.Fatalf(t, "%q: %v", line, err)
		}
		c.bootstrapSpan(id, shard.Span{Start: testKey(keyBase, start), End: testKey(keyBase, end)}, c.ids()...)
		n := c.node(leader)
		campaigns = append(campaigns, func() { n.group(id).Campaign() })
		for _, op := range strings.Fields(line)[3:] {
			puts = append(puts, func() { n.propose(id, op) })
		}
	}
	s.trace.run(time.Second - c.env.Now())
	for _, n := range c.nodes {
		s.start(n)
	}
	for _, phase := range [][]func(){campaigns, puts} {
		for _, do := range phase {
			do()
		}
		s.trace.run(2 * time.Second)
	}
	// The transcript's clock begins shortly after a request for support, so the next one is due at 450 ms.
	s.trace.run(50 * time.Millisecond)
	s.trace.origin = c.env.Now()
	return s
}

func (s *transcript) run(t *testing.T, d *datadriven.TestData) string {
	var n *testNode
	if id := 0; d.MaybeScanArgs(t, "node", &id) {
		n = s.c.node(shard.NodeID(id))
	}
	switch d.Cmd {
	case "hide":
		s.trace.hidden = nil
		for _, a := range d.CmdArgs {
			s.trace.hidden = append(s.trace.hidden, a.Key)
		}
		return ""
	case "replicas":
		return s.replicas()
	case "propose":
		forEachShard(t, d, func(id shard.ID, op string) error { return s.propose(n, id, op) })
	case "read":
		var revision uint64
		d.MaybeScanArgs(t, "revision", &revision)
		forEachShard(t, d, func(id shard.ID, key string) error { return s.read(n, id, key, shard.Revision(revision)) })
	case "crash":
		n.crash()
		s.trace.breakConnections(n)
	case "start":
		s.start(n)
	case "isolate":
		s.c.isolate(n.id)
	case "wait": // like all others, below
	default:
		d.Fatalf(t, "command %q", d.Cmd)
	}
	duration := 20 * time.Millisecond
	d.MaybeScanArgs(t, "for", &duration)
	s.trace.only = nil
	if id := 0; d.MaybeScanArgs(t, "only", &id) {
		s.trace.only = s.c.node(shard.NodeID(id))
	}
	output := s.trace.run(duration)
	if d.HasArg("quietly") {
		return ""
	}
	return output
}

// forEachShard calls do for each line of the input, such as "s5 a=1".
func forEachShard(t *testing.T, d *datadriven.TestData, do func(id shard.ID, rest string) error) {
	for line := range strings.Lines(d.Input) {
		var id shard.ID
		_, err := fmt.Sscanf(line, "s%d ", &id)
		if _, rest, _ := strings.Cut(strings.TrimSpace(line), " "); err == nil {
			err = do(id, rest)
		}
		if err != nil {
			d.Fatalf(t, "%q: %v", line, err)
		}
	}
}

func (s *transcript) start(n *testNode) {
	n.start()
	s.trace.watch(n)
}

func (s *transcript) propose(n *testNode, id shard.ID, op string) error {
	m := n.machine(id)
	var key string
	var other shard.ID
	matches := func(format string, into ...any) bool {
		_, err := fmt.Sscanf(op, format, into...)
		return err == nil
	}
	merge := func(kind shard.Kind, left, right *shard.Descriptor) {
		id := cmp.Or(left.Merge.ID, shard.MergeID{Left: left.ID, ConfVersion: left.Epoch.ConfVersion})
		s.merges[op] = &shard.Command{Kind: kind, EvenIfKept: true, Merge: &shard.MergeCommand{ID: id, Right: *right}}
	}
	switch {
	case matches("split at %s into s%d", &key, &other):
		s.splits[op] = splitOp(m.Descriptor(), key, other)
	case matches("begin merge with s%d", &other):
		merge(shard.KindBeginMerge, m.Descriptor(), n.machine(other).Descriptor())
	case matches("freeze for s%d", &other):
		merge(shard.KindFreeze, n.machine(other).Descriptor(), m.Descriptor())
	case matches("commit merge with s%d", &other):
		merge(shard.KindCommitMerge, m.Descriptor(), n.machine(other).Descriptor())
	}
	return n.group(id).Propose(&Proposal{Body: []byte(op), Term: m.leadership.Term, Done: func(res Result, err error) {
		s.reply(n, id, op, "ok", cmp.Or(err, res.Err))
	}})
}

func (s *transcript) read(n *testNode, id shard.ID, key string, revision shard.Revision) error {
	need := rollcall.Need{Revision: revision}
	return n.group(id).Read(&readRequest{need: need, done: func(m *testMachine, err error) {
		s.reply(n, id, "read "+key, cmp.Or(m.get(key), "not found"), err)
	}})
}

func (s *transcript) reply(n *testNode, id shard.ID, request, result string, err error) {
	if err != nil {
		result = err.Error()
	}
	s.trace.note(n, "reply", fmt.Sprintf("s%d %s: %s", id, request, result))
}

// pinned is Config.Pinned, by the rule of package replica.
func (n *testNode) pinned(id shard.ID) bool {
	merge := n.machines[id].Descriptor().Merge
	left := n.machines[merge.ID.Left]
	return left != nil && left.Descriptor().Merge.Is(shard.MergeOpen, merge.ID)
}

// replicas prints the replicas in the store of each running node.
func (s *transcript) replicas() string {
	var b strings.Builder
	for _, n := range s.c.nodes {
		if n.host == nil {
			continue
		}
		records, err := n.engine.ReplicasWithAbsorbed()
		if err != nil {
			s.c.t.Fatal(err)
		}
		var replicas []string
		for _, r := range records {
			replicas = append(replicas, s.replica(n, r.Shard))
		}
		fmt.Fprintf(&b, "n%d: %s\n", n.id, strings.Join(replicas, "; "))
	}
	return b.String()
}

func (s *transcript) replica(n *testNode, id shard.ID) string {
	state, _, err := n.engine.ReplicaState(id)
	if err != nil {
		s.c.t.Fatal(err)
	}
	m := n.machine(id)
	words := []string{fmt.Sprintf("s%d", id), describeDescriptor(&state.Descriptor), "follower"}
	if m.leadership.Leading {
		words[2] = "leader"
	}
	for _, key := range strings.Split("abcdefghijklmnopqrstuvwxyz", "") {
		if value := m.get(key); value != "" && state.Descriptor.Span.Contains(testKey(keyBase, key)) {
			words = append(words, key+"="+value)
		}
	}
	return strings.Join(words, " ")
}
