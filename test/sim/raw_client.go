package sim

import (
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// RawClient speaks the protocol without the client library. It does not remember who leads: it
// reads a key on all nodes at once, and sends a write to every node that believes that it leads.
// Each of them must answer correctly. So it finds a deposed leader that does not know of its
// successor, which the client library rarely asks.
type RawClient struct {
	workload *Workload
	env      *Env
	session  shard.Session
	sequence uint64
	interval time.Duration
}

// rawClientName is the name of raw clients in the network and the trace.
const rawClientName = "raw"

// NewRawClient returns a client that runs an operation every interval, on average.
func NewRawClient(w *Workload, interval time.Duration) *RawClient {
	l := w.cluster.loop
	return &RawClient{workload: w, env: l.NewEnv(rawClientName, exactClockRate), session: shard.Session(l.rand.Uint64() | 1), interval: interval}
}

// Start runs operations until the workload stops.
func (rc *RawClient) Start() {
	l := rc.workload.cluster.loop
	rc.env.after(l.between(0, 2*rc.interval), "raw", func() {
		if rc.workload.stopped {
			return
		}
		key := rc.workload.keys[l.rand.IntN(len(rc.workload.keys))]
		switch kind := l.rand.IntN(9); {
		case rc.workload.cfg.BasicOpsOnly && kind < 3, kind < 2:
			rc.put(key)
		case rc.workload.cfg.BasicOpsOnly, kind < 5:
			rc.get(key)
		case kind == 5:
			rc.putRepeatedly(key)
		case kind == 6:
			rc.allocateEverywhere()
		default:
			rc.getAtRevision(key)
		}
		rc.Start()
	})
}

func (rc *RawClient) get(key []byte) {
	for _, n := range rc.workload.cluster.nodes {
		o := rc.begin(shard.KindGet, key, "")
		rc.send(n, shard.Command{Kind: shard.KindGet, Key: key}, func(p shard.Response) {
			outcome := refused
			if p.Err == nil {
				outcome = done
				o.Found = p.Result.Found
				if o.Found {
					o.Value, o.Revision = string(p.Result.Value), p.Result.Revision
				}
			}
			rc.end(n, o, outcome, p.Err)
		})
	}
}

// put sends a separate write to each node that believes that it leads.
func (rc *RawClient) put(key []byte) {
	for _, n := range rc.believedLeaders(key) {
		rc.putAt(n, key)
	}
}

// putAt sends a write to one node.
func (rc *RawClient) putAt(n *Node, key []byte) *Op {
	return rc.putValueAt(n, key, rc.workload.value(0), func(error) {})
}

// putFutureValues sends commands of clusterversion.ForTests until the workload stops, as a client that is newer
// than the cluster does.
func (rc *RawClient) putFutureValues() {
	w := rc.workload
	rc.env.after(w.cluster.loop.between(0, 2*rc.interval), "future", func() {
		if w.stopped {
			return
		}
		key := w.keys[w.cluster.loop.rand.IntN(len(w.keys))]
		for _, n := range rc.believedLeaders(key) {
			rc.putValueAt(n, key, futureValue+w.value(0), func(error) {})
		}
		rc.putFutureValues()
	})
}

// putValueAt is putAt with a unique value. answered gets the node's error.
func (rc *RawClient) putValueAt(n *Node, key []byte, value string, answered func(error)) *Op {
	o := rc.begin(shard.KindPut, key, value)
	rc.send(n, shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(o.Value)}, func(p shard.Response) {
		outcome := classify(p.Err)
		if outcome == done {
			rc.workload.Acked++
			o.Revision = p.Result.Revision
			rc.workload.observed.recordRevision(o.Revision)
		}
		rc.end(n, o, outcome, p.Err)
		answered(p.Err)
	})
	return o
}

// believedLeaders returns the nodes that believe that they lead the shard of a key. They may know
// different shards, if one of them has not applied a split.
func (rc *RawClient) believedLeaders(key []byte) (leaders []*Node) {
	for n := range rc.workload.cluster.servingNodes {
		if r := n.replicaOf(key); r != nil && r.Leadership().Leading {
			leaders = append(leaders, n)
		}
	}
	return leaders
}

// putRepeatedly sends several attempts of one write to every node that believes that it leads,
// some of them after the write was acknowledged. All have a retry mark, like the writes of a
// caller that chooses its operation IDs.
func (rc *RawClient) putRepeatedly(key []byte) {
	c := rc.workload.cluster
	o := rc.begin(shard.KindPut, key, rc.workload.value(0))
	rc.sequence++
	cmd := shard.Command{Kind: shard.KindPut, Key: key, Value: []byte(o.Value), Retry: true,
		Op: shard.OpID{Session: rc.session, Sequence: rc.sequence}, StartRevision: rc.workload.observed.newestRevision()}
	waiting, outcome := 0, refused
	attempt := func(n *Node) {
		rc.send(n, cmd, func(p shard.Response) {
			waiting--
			switch classify(p.Err) {
			case done:
				if outcome == done && o.Revision != p.Result.Revision {
					c.checker.Fail("two attempts of one write were answered with revisions %d and %d: %v", o.Revision, p.Result.Revision, o)
				}
				if outcome != done {
					outcome, o.Revision = done, p.Result.Revision
					rc.workload.Acked++
					rc.workload.observed.recordRevision(o.Revision)
					rc.end(n, o, done, nil)
				}
			case undetermined:
				outcome = max(outcome, undetermined)
			}
			if waiting == 0 && o.Outcome == pending {
				rc.end(n, o, outcome, p.Err)
			}
		})
	}
	for range 2 + c.loop.rand.IntN(2) {
		waiting++
		rc.env.after(c.loop.between(0, 400*time.Millisecond), "attempt", func() {
			leaders := rc.believedLeaders(key)
			if len(leaders) == 0 {
				waiting--
			}
			for i, n := range leaders {
				if i > 0 {
					waiting++
				}
				attempt(n)
			}
		})
	}
}

// allocateEverywhere asks every node for a revision, whether it leads the meta shard or not.
func (rc *RawClient) allocateEverywhere() {
	for _, n := range rc.workload.cluster.nodes {
		rc.allocateAt(n)
	}
}

// allocateAt asks one node for a revision, or for the newest one.
func (rc *RawClient) allocateAt(n *Node) *Op {
	count := rc.workload.cluster.loop.rand.IntN(2)
	o := rc.workload.history.Begin(&Op{Kind: shard.KindAllocate, Shard: shard.MetaID, Count: shard.Revision(count), Time: rc.workload.cluster.loop.now})
	ck, cmd := rc.workload.cluster.checker, shard.Command{Kind: shard.KindAllocate, Limit: uint64(count)}
	before := ck.compaction.answered
	rc.send(n, cmd, func(p shard.Response) {
		ck.checkOracleAnswer(before, &cmd, &p.Result, p.Err)
		outcome := refused
		if p.Err == nil {
			outcome = done
			o.Revision = p.Result.Revision
			rc.workload.observed.recordRevision(o.Revision)
		}
		rc.end(n, o, outcome, p.Err)
	})
	return o
}

// getAtRevision reads a key on every node at one revision.
func (rc *RawClient) getAtRevision(key []byte) {
	rev := rc.workload.observed.randomRevision()
	if rev == 0 {
		return
	}
	for _, n := range rc.workload.cluster.nodes {
		rc.readAtRevision(n, key, rev, func() {})
	}
}

// readAtRevision reads a key on one node at a revision. then runs after the answer.
func (rc *RawClient) readAtRevision(n *Node, key []byte, rev shard.Revision, then func()) {
	c := rc.workload.cluster
	seen := &RevisionRead{Revision: rev, Shard: c.shardOf(key), Key: string(key), RevisionChosen: true, Call: rc.workload.history.tick(), Time: c.loop.now}
	rc.send(n, shard.Command{Kind: shard.KindGet, Key: key, Revision: rev, AnyReplica: true}, func(p shard.Response) {
		rc.workload.Operations++
		if p.Err == nil {
			rc.workload.RevisionReads++
			if seen.Found = p.Result.Found; seen.Found {
				seen.Value, seen.FoundRevision = string(p.Result.Value), p.Result.Revision
			}
			rc.workload.history.AddRead(seen)
			c.trace.Detail(c.loop.now, rawClientName, "at %s: %v", n.Name, seen)
		}
		rc.workload.checkRefusedRead(rev, p.Err)
		then()
	})
}

func (rc *RawClient) begin(kind shard.Kind, key []byte, value string) *Op {
	c := rc.workload.cluster
	return rc.workload.history.Begin(&Op{Kind: kind, Key: string(key), Value: value, Shard: c.shardOf(key), Time: c.loop.now})
}

func (rc *RawClient) end(n *Node, o *Op, outcome Outcome, err error) {
	rc.workload.Operations++
	rc.workload.history.End(o, outcome)
	if outcome != refused {
		c := rc.workload.cluster
		c.trace.Detail(c.loop.now, rawClientName, "at %s %v: %v", n.Name, o, err)
	}
}

// send sends a command to the replica that covers its key, as far as the node knows. answer is
// not called if the command or its response is lost. A command without an operation ID gets one.
func (rc *RawClient) send(n *Node, cmd shard.Command, answer func(shard.Response)) {
	net := rc.workload.cluster.net
	there := n.env
	if !n.Serving() || net.streamBlocked(rawClientName, n.Name) {
		return
	}
	rc.sequence++
	id := rc.sequence
	if cmd.Op == (shard.OpID{}) {
		cmd.Op = shard.OpID{Session: rc.session, Sequence: id}
	}
	there.after(net.latency(), "raw request", func() {
		r := n.replicaOf(cmd.RoutingKey())
		if r == nil {
			answer(shard.Response{Err: shard.ErrUnavailable})
			return
		}
		state, _ := r.State()
		q := shard.Request{ID: id, Command: shard.AppendCommand(nil, &cmd),
			Target: shard.Target{Shard: state.Descriptor.ID, EpochVersion: state.Descriptor.Epoch.Version, Replica: r.Group().Replica(), Term: r.Leadership().Term}}
		n.store().Execute(q, func(p shard.Response) {
			// The slices of the response are valid only during this call, so it travels encoded.
			frame := shard.AppendResponse(shard.BeginResponses(nil, 0), &p)
			rc.env.after(net.latency(), "raw response", func() {
				interpret := func(p shard.Response) {
					p.Result.Interpret(cmd.Kind)
					answer(p)
				}
				if _, err := shard.DecodeResponses(frame, interpret); err != nil {
					n.fail("a response that does not decode", err)
				}
			})
		})
	})
}
