package shard

import (
	"bytes"
	"flag"
	"fmt"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
	"slices"
	"testing"
)

// The golden files pin bytes that are stored in logs and sent between versions: a difference is a
// change of the format.
var update = flag.Bool("update", false, "rewrite the golden files")

// sampleCommands returns commands with every kind and every flag.
func sampleCommands() []struct {
	name string
	c    Command
} {
	op := OpID{Session: 0x0123456789abcdef, Sequence: 300}
	attempt := AttemptID{Counter: 300, Node: 4, Incarnation: 5}
	return []struct {
		name string
		c    Command
	}{
		{"put", Command{Kind: KindPut, Op: op, StartRevision: 7, Key: []byte("\x02key"), Value: []byte("value")}},
		{"put, empty value, retried", Command{Kind: KindPut, Retry: true, Op: op, StartRevision: MaxRevision, Key: []byte("\x02k"), Value: []byte{}}},
		{"put with a lease", Command{Kind: KindPut, Op: op, Lease: MaxLeaseID, Key: []byte("\x02key"), Value: []byte("value")}},
		{"batch with leases", Command{Kind: KindBatch, Op: op, Then: []BatchOp{{Kind: KindPut, Key: []byte("\x02a"), Value: []byte("new"), Lease: 300},
			{Kind: KindDeleteLeased, Key: []byte("\x02b"), Lease: 301, Revision: 299}}}},
		{"delete", Command{Kind: KindDelete, Op: op, Key: []byte("\x02key")}},
		{"increment", Command{Kind: KindIncrement, Op: op, Delta: 1 << 40, Key: []byte("\x01counter")}},
		{"compare and put", Command{Kind: KindCompareAndPut, Op: op, Key: []byte("\x01k"), Expect: []byte("old"), Value: []byte("new")}},
		{"compare and put, absent", Command{Kind: KindCompareAndPut, Op: op, ExpectAbsent: true, Key: []byte("\x01k"), Expect: []byte{}, Value: []byte("new")}},
		{"compare and put, remove", Command{Kind: KindCompareAndPut, Op: op, Delete: true, Key: []byte("\x01k"), Expect: []byte("old"), Value: []byte{}}},
		{"get", Command{Kind: KindGet, Op: op, Key: []byte("\x02key")}},
		{"get at a revision", Command{Kind: KindGet, Op: op, Revision: 12345, Key: []byte("\x02key")}},
		{"scan", Command{Kind: KindScan, Op: op, Start: []byte("\x02a"), End: []byte("\x02b"), Limit: 10, Bytes: 1000}},
		{"scan, reverse, keys only", Command{Kind: KindScan, Op: op, Start: []byte("\x02"), End: []byte("\x03"), Reverse: true, KeysOnly: true, Revision: 9}},
		{"get at a revision, at any replica", Command{Kind: KindGet, Op: op, Revision: 12345, AnyReplica: true, Key: []byte("\x02key")}},
		{"batch", Command{Kind: KindBatch, Op: op, StartRevision: 7, ignoredFlags: flagBit6, Age: 299,
			Compares: []Compare{{Kind: CompareValue, Key: []byte("\x02a"), Value: []byte("v")}, {Kind: CompareRevision, Key: []byte("\x02b"), Revision: 300},
				{Kind: CompareAbsent, Key: []byte("\x02c")}, {Kind: ComparePresent, Key: []byte("\x02d")},
				{Kind: CompareUnchanged, Key: []byte("\x02e"), End: []byte("\x02f"), Revision: 299}},
			Then: []BatchOp{{Kind: KindPut, Key: []byte("\x02a"), Value: []byte("new")}, {Kind: KindDelete, Key: []byte("\x02b")}},
			Else: []BatchOp{{Kind: KindGet, Key: []byte("\x02a")}, {Kind: KindScan, Key: []byte("\x02a"), End: []byte("\x02b"), Reverse: true, KeysOnly: true, Limit: 300},
				{Kind: KindDeleteRange, Key: []byte("\x02a"), End: []byte("\x02b")}}}},
		{"batch with a predicate", Command{Kind: KindBatch, Op: op, Then: []BatchOp{{Kind: KindDelete, Key: []byte("\x02b")}},
			Compares: []Compare{{Kind: ComparePredicate, Key: []byte("\x02a"), Predicate: &Predicate{Field: FieldVersion, Accepts: Less | Missing, Number: 300, Value: []byte("v")}}}}},
		{"count", Command{Kind: KindScan, Op: op, Start: []byte("\x02"), End: []byte("\x03"), CountOnly: true}},
		{"delete range", Command{Kind: KindDeleteRange, Op: op, Start: []byte("\x02a"), End: []byte("\x02b"), Limit: 1000}},
		{"allocate", Command{Kind: KindAllocate, Op: op, Limit: 300}},
		{"compact", Command{Kind: KindCompact, Op: op, Revision: 300}},
		{"advance the revision", Command{Kind: KindAdvanceRevision, Op: op, Revision: 300}},
		{"set the GC threshold", Command{Kind: KindSetGCThreshold, Revision: 12345}},
		{"compute a digest", Command{Kind: KindComputeDigest}},
		{"compare digests", Command{Kind: KindCompareDigest, DigestIndex: 300, DigestApplied: 301, Value: []byte("digest")}},
		{"evaluate", Command{Kind: KindEvaluate, Op: op, Revision: 300, Then: []BatchOp{{Kind: KindGet, Key: []byte("\x02a")}}}},
		{"prepare", Command{Kind: KindPrepare, Op: op, Then: []BatchOp{{Kind: KindPut, Key: []byte("\x02a"), Value: []byte("new")}},
			Transaction: &Transaction{Attempt: attempt, Age: AttemptID{Counter: 299, Node: 4, Incarnation: 5}, Anchor: []byte("\x02z"), Op: op, StartRevision: 7, Retry: true}}},
		{"decide", Command{Kind: KindDecide, Op: op, StartRevision: 7, Then: []BatchOp{{Kind: KindDelete, Key: []byte("\x02z")}},
			Transaction: &Transaction{Attempt: attempt, Age: attempt, Held: true, Since: 299, Elsewhere: BatchSize{Rows: 3, Bytes: 300, Deleted: 2}, Parts: [][]byte{[]byte("\x02a"), []byte("\x02b")}}}},
		{"resolve", Command{Kind: KindResolve, Op: op, Key: []byte("\x02a"), Revision: 300, Transaction: &Transaction{Attempt: attempt, Held: true}}},
		{"fence", Command{Kind: KindFence, Op: op, Key: []byte("\x02z"), Transaction: &Transaction{Attempt: attempt}}},
		{"forget", Command{Kind: KindForget, Transaction: &Transaction{Attempt: attempt}}},
		{"split", Command{Kind: KindSplit, ConfVersion: 300, Child: 301, ChildKeys: 7, ChildBytes: 1000, Key: []byte("\x02m")}},
	}
}

func sampleDescriptor() Descriptor {
	return Descriptor{ID: 42, Span: Span{Start: []byte("\x02a"), End: []byte("\x02m")}, Epoch: Epoch{Version: 3, ConfVersion: 500},
		Replicas:    []Replica{{1, 11, Voter}, {4, 12, Outgoing}, {5, 13, Incoming}, {300, 14, Learner}},
		NextReplica: 301}
}

func sampleErrors() []struct {
	name string
	err  error
} {
	d := sampleDescriptor()
	return []struct {
		name string
		err  error
	}{
		{"none", nil},
		{"invalid", &InvalidError{Field: "key", Reason: "is empty"}},
		{"no cluster", &NoClusterError{WaitsFor: "`kiloraft init`"}},
		{"not leader, no hint", &NotLeaderError{Shard: 42}},
		{"not leader", &NotLeaderError{Shard: 42, Leader: LeaderHint{Replica: 4, Node: 12, Term: 77, Address: "127.0.0.1:7400"}}},
		{"wrong shard, nothing known", &WrongShardError{Shard: 42}},
		{"wrong shard", &WrongShardError{Shard: 42, Descriptors: []Descriptor{d, d}, Leaders: []LeaderHint{{}, {Replica: 4, Node: 12, Term: 77, Address: "127.0.0.1:7400"}}}},
		{"busy", ErrBusy},
		{"dropped", ErrDropped},
		{"undetermined", ErrUndetermined},
		{"unavailable", ErrUnavailable},
		{"stopped", ErrStopped},
		{"future revision", ErrFutureRevision},
		{"compacted", ErrCompacted},
		{"malformed", ErrMalformed},
		{"internal", &InternalError{Reason: "the disk is on fire"}},
		{"no revision", ErrNoRevision},
		{"spans shards", ErrSpansShards},
		{"denied", &DeniedError{Reason: "an admin is needed"}},
		{"outcome lost", &OutcomeLostError{Reason: "it is older than the retention"}},
		{"range too wide", ErrRangeTooWide},
		{"not ready", &NotReadyError{Shard: 42, Reason: "replica 7 is not caught up"}},
		{"disk full", &DiskFullError{Node: 12}},
		{"lease not found", ErrLeaseNotFound},
		{"conflict", ErrConflict},
		{"carried out", &CarriedOutError{Revision: 300}},
	}
}

func TestGoldenCommands(t *testing.T) {
	g := goldentest.NewSamples(t, "commands", *update)
	for _, s := range sampleCommands() {
		b := AppendCommand(nil, &s.c)
		g.Bytes(s.name, b)
		var c Command
		if err := DecodeCommand(b, &c); err != nil || !sameCommand(&c, &s.c) {
			t.Errorf("%s: decoded %+v, %v", s.name, c, err)
		}
	}
	g.Check()
}

func TestGoldenDescriptors(t *testing.T) {
	g := goldentest.NewSamples(t, "descriptors", *update)
	d := sampleDescriptor()
	one := Descriptor{ID: MetaID, Span: SystemSpan(), Epoch: Epoch{1, 1}, Replicas: []Replica{{1, 1, Voter}}, NextReplica: 2}
	none := Descriptor{ID: 7, Span: UserSpan(), Epoch: Epoch{1, 1}, NextReplica: 1}
	for _, s := range []struct {
		name string
		d    Descriptor
	}{{"every role", d}, {"the meta shard", one}, {"no replicas", none}} {
		b := AppendDescriptor(nil, &s.d)
		g.Bytes(s.name, b)
		got, err := DecodeDescriptor(b)
		if err != nil || !sameDescriptor(&got, &s.d) {
			t.Errorf("%s: decoded %+v, %v", s.name, got, err)
		}
	}
	m := MembershipChange{Shard: 42, Epoch: Epoch{3, 500}, Changes: []Change{{Kind: Promote, Replica: 300}, {Kind: Demote, Replica: 1}}}
	g.Bytes("a joint change", AppendMembershipChange(nil, &m))
	m = MembershipChange{Shard: 42, Epoch: Epoch{3, 500}, Changes: []Change{{Kind: AddLearner, Replica: 301, Node: 15}}}
	g.Bytes("a learner is added", AppendMembershipChange(nil, &m))
	g.Check()
}

func TestGoldenErrors(t *testing.T) {
	g := goldentest.NewSamples(t, "errors", *update)
	for _, s := range sampleErrors() {
		b := AppendError(nil, s.err)
		g.Bytes(s.name, b)
		sent, err := DecodeError(b)
		if err != nil || !sameError(sent, s.err) {
			t.Errorf("%s: decoded %v, %v", s.name, sent, err)
		}
	}
	g.Check()
}

func TestGoldenFrames(t *testing.T) {
	g := goldentest.NewSamples(t, "frames", *update)
	cluster := ClusterID{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	server := ServerHandshake{Cluster: cluster, Node: 3, Incarnation: 200, NewestRevision: 300}
	b := AppendServerHandshake(nil, server)
	g.Bytes("server handshake", b)
	if got, err := DecodeServerHandshake(b); err != nil || got != server {
		t.Errorf("server handshake: %+v, %v", got, err)
	}
	client := ClientHandshake{Cluster: cluster, Session: 1 << 63, Stream: 5, Node: 6}
	b = AppendClientHandshake(nil, client)
	g.Bytes("client handshake", b)
	if got, err := DecodeClientHandshake(b); err != nil || got != client {
		t.Errorf("client handshake: %+v, %v", got, err)
	}

	b = BeginRequests(nil)
	for i, s := range sampleCommands()[:2] {
		b = AppendRequest(b, &Request{ID: uint64(i + 1), Target: Target{Shard: 42, EpochVersion: 3, Replica: 4, Term: 77}, Command: AppendCommand(nil, &s.c)})
	}
	g.Bytes("requests", b)

	b = BeginResponses(nil, 77)
	for i, p := range []Response{
		{Err: ErrBusy},
		{Err: &NotLeaderError{Shard: 42, Leader: LeaderHint{Node: 3, Address: "h:1"}}},
		{Result: Result{Revision: 99}},
		{Result: Result{Revision: 99, Found: true, Value: []byte("value"), KeyMeta: KeyMeta{7, 2, 300}}},
		{Result: Result{Rows: []Row{{Key: []byte("\x02a"), Value: []byte("x"), Revision: 5, KeyMeta: KeyMeta{4, 2, 9}}, {Key: []byte("\x02b"), Revision: 300}}, Resume: []byte("\x02c")}},
		{Result: Result{Revision: 99, Resume: []byte("\x02c"), Count: 1000}},
		{Result: Result{Revision: 99, Results: []Result{{Revision: 99}, {Found: true, Value: []byte("value"), Revision: 7}}}},
	} {
		p.ID = uint64(i + 1)
		b = AppendResponse(b, &p)
	}
	g.Bytes("responses", b)
	b = BeginResponses(nil, 78)
	g.Bytes("no responses", b)
	if newest, err := DecodeResponses(b, func(Response) { t.Error("a response in a frame without any") }); newest != 78 || err != nil {
		t.Errorf("no responses: newest %d, %v", newest, err)
	}
	g.Check()
}

// sameError compares the encodings and types of two errors.
func sameError(a, b error) bool {
	return bytes.Equal(AppendError(nil, a), AppendError(nil, b)) && fmt.Sprintf("%T", a) == fmt.Sprintf("%T", b)
}

func sameDescriptor(a, b *Descriptor) bool {
	return a.ID == b.ID && a.Span.Equal(b.Span) && a.Epoch == b.Epoch && a.NextReplica == b.NextReplica &&
		fmt.Sprint(a.Replicas) == fmt.Sprint(b.Replicas)
}

// sameCommand takes a nil slice for an empty one, as the encoding does.
func sameCommand(a, b *Command) bool {
	text := func(c Command) string {
		var t Transaction
		if c.Transaction != nil {
			t = *c.Transaction
		}
		leases, predicates := c.Leases, ""
		c.Compares = slices.Clone(c.Compares)
		for i := range c.Compares {
			predicates += fmt.Sprint(c.Compares[i].Predicate)
			c.Compares[i].Predicate = nil
		}
		predicates += fmt.Sprint(c.Merge)
		c.Transaction, c.Leases, c.Merge = nil, nil, nil // printed, they would be addresses
		return fmt.Sprintf("%+v %+v %+v %s", c, t, leases, predicates)
	}
	return text(*a) == text(*b)
}
