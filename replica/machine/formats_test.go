package machine

import (
	"errors"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestAcceptedHeaders(t *testing.T) {
	l := goldentest.NewList(t, "operation_headers", *update)
	decode := func(header []byte) error {
		return DecodeOperation(shard.AppendCommand(header[:len(header):len(header)], &shard.Command{Kind: shard.KindComputeDigest}), new(Header), new(shard.Command))
	}
	header := AppendHeader(nil, Header{Revision: 1, EpochVersion: 1})
	l.Values("format", header, 0, decode)
	l.Flags("flag", header, len(header)-1, decode)
	l.Check()
}

// Replicas of different binaries apply one log. They must return the same results and store the same bytes.
func TestOutcomeOfLogs(t *testing.T) {
	checkOutcomeOfLogs(t, *update, func(h Header) Header { return h })
}

// checkOutcomeOfLogs applies a log with every kind of write to a shard, and one to the meta shard. edit
// changes each header.
func checkOutcomeOfLogs(t *testing.T, update bool, edit func(Header) Header) {
	s := goldentest.NewSamples(t, "v1_outcome_of_logs", update)
	for _, log := range []struct {
		state   *storage.ReplicaState
		entries []goldenEntry
	}{{userState(), goldenUserLog()}, {systemState(), goldenSystemLog()}} {
		f := newFixture(t, log.state)
		for _, e := range log.entries {
			if e.header.EpochVersion == 0 {
				e.header.EpochVersion = log.state.Descriptor.Epoch.Version
			}
			res := f.must(shard.AppendCommand(AppendHeader(nil, edit(e.header)), &e.command))
			f.end()
			s.Text(e.name, "%s", goldenResult(res))
			s.Text("state after it", "%s", goldenState(t, f, log.state.Descriptor.Span))
		}
		f.close()
	}
	s.Check()
}

type goldenEntry struct {
	name    string
	header  Header
	command shard.Command
}

func goldenUserLog() []goldenEntry {
	at := func(rev shard.Revision) Header { return Header{Revision: rev} }
	op := func(sequence uint64, c shard.Command) shard.Command {
		c.Op = shard.OpID{Session: 5, Sequence: sequence}
		return c
	}
	leased := put("l", "leased")
	leased.Lease = 300
	predicate := batch("", "d=predicate", "?d")
	predicate.Compares = []shard.Compare{{Kind: shard.ComparePredicate, Key: key("c"), Predicate: &shard.Predicate{Field: shard.FieldVersion, Accepts: shard.Greater, Number: 1}}}
	share := func(kind shard.Kind, counter uint64, c shard.Command) shard.Command {
		attempt := shard.AttemptID{Counter: counter, Node: 4, Incarnation: 5}
		c.Kind, c.Transaction = kind, &shard.Transaction{Attempt: attempt, Age: attempt, Anchor: key("z"), Op: shard.OpID{Session: 6, Sequence: counter},
			Held: true, Parts: [][]byte{key("z")}}
		return c
	}
	return []goldenEntry{
		{"put", at(10), op(1, put("c", "one"))},
		{"put again", at(11), op(2, put("c", "two"))},
		{"retry of a put that took effect", at(12), op(2, retry(put("c", "two"), 10))},
		{"retry with another value", at(13), op(2, retry(put("c", "other"), 10))},
		{"put of a key that the leader has read", Header{Revision: 14, HasPrevious: true, Previous: shard.KeyMeta{CreateRevision: 10, Version: 2}}, op(3, put("c", "three"))},
		{"put with a lease", at(15), op(4, leased)},
		{"put with a dead lease", Header{Revision: 16, DeadLeaseInThen: true}, op(5, leased)},
		{"put at a stale revision", at(15), op(6, put("c", "stale"))},
		{"put outside the span", at(17), op(7, put("a", "outside"))},
		{"put in another epoch", Header{Revision: 18, EpochVersion: 1}, op(8, put("c", "epoch"))},
		{"delete of a key without a value", at(19), op(9, remove("d"))},
		{"batch whose compares hold", at(20), op(10, batch("c=three c@14 -d +l b..x@19", "e=1 f=2 g=3 -c ?e ?b..x <b..x/2", "?c"))},
		{"batch whose compares fail", at(21), op(11, batch("+c", "c=no", "c=else ?l"))},
		{"batch with a predicate", at(22), op(12, predicate)},
		{"batch that compares with the future", at(23), op(13, batch("b..x@99", "c=no", ""))},
		{"marked batch that writes nothing", at(24), op(14, retry(batch("-c", "c=no", "?c"), 20))},
		{"retry that finds its marker", at(25), op(14, retry(batch("-c", "c=no", "?c"), 20))},
		{"delete of a leased key", at(26), op(15, shard.Command{Kind: shard.KindBatch, Then: []shard.BatchOp{{Kind: shard.KindDeleteLeased, Key: key("l"), Lease: 300, Revision: 25}}})},
		{"delete of a range, up to a limit", at(27), op(16, deleteRange("e", "x", 2))},
		{"batch that deletes a range", at(28), op(17, batch("", "-d..x", ""))},
		{"prepare", Header{}, op(18, share(shard.KindPrepare, 100, batch("-p", "p=part ?c", "")))},
		{"put of a key that a part blocks", at(29), op(19, put("p", "blocked"))},
		{"resolve", Header{}, op(20, share(shard.KindResolve, 100, shard.Command{Key: key("p"), Revision: 30}))},
		{"prepare of an attempt that fails", Header{}, op(21, share(shard.KindPrepare, 101, batch("", "-p", "")))},
		{"resolve without effect", Header{}, op(22, share(shard.KindResolve, 101, shard.Command{Key: key("p")}))},
		{"decide", at(31), op(23, share(shard.KindDecide, 102, batch("+p", "q=anchor", "")))},
		{"fence of a decided attempt", Header{}, op(24, share(shard.KindFence, 102, shard.Command{Key: key("q")}))},
		{"fence of another attempt", Header{}, op(25, share(shard.KindFence, 103, shard.Command{Key: key("q")}))},
		{"decide after the fence", at(32), op(26, share(shard.KindDecide, 103, batch("", "q=fenced", "")))},
		{"forget", Header{}, share(shard.KindForget, 102, shard.Command{})},
		{"set the GC threshold", Header{}, shard.Command{Kind: shard.KindSetGCThreshold, Revision: 20}},
		{"retry from below the GC threshold", at(33), op(2, retry(put("c", "two"), 10))},
		{"compute a digest", Header{}, shard.Command{Kind: shard.KindComputeDigest}},
		{"compare digests", Header{}, shard.Command{Kind: shard.KindCompareDigest, DigestIndex: 43, Value: make([]byte, 32)}},
		{"split", Header{}, shard.Command{Kind: shard.KindSplit, Key: key("m"), ConfVersion: 1, Child: 8, ChildKeys: 2, ChildBytes: 20}},
	}
}

func goldenSystemLog() []goldenEntry {
	k, counter := []byte("\x01k"), []byte("\x01counter")
	return []goldenEntry{
		{"system: put", Header{}, shard.Command{Kind: shard.KindPut, Key: k, Value: []byte("one")}},
		{"system: compare and put", Header{}, shard.Command{Kind: shard.KindCompareAndPut, Key: k, Expect: []byte("one"), Value: []byte("two")}},
		{"system: compare that fails", Header{}, shard.Command{Kind: shard.KindCompareAndPut, Key: k, ExpectAbsent: true, Value: []byte("no")}},
		{"system: increment of what is no counter", Header{}, shard.Command{Kind: shard.KindIncrement, Key: k, Delta: 1}},
		{"system: compare and remove", Header{}, shard.Command{Kind: shard.KindCompareAndPut, Key: k, Expect: []byte("two"), Delete: true}},
		{"system: first increment", Header{}, shard.Command{Kind: shard.KindIncrement, Key: counter, Delta: 300}},
		{"system: increment", Header{}, shard.Command{Kind: shard.KindIncrement, Key: counter, Delta: 1}},
		{"system: put with the retry mark", Header{}, shard.Command{Kind: shard.KindPut, Key: k, Retry: true}},
		{"system: delete", Header{}, shard.Command{Kind: shard.KindDelete, Key: counter}},
	}
}

// goldenResult describes a result. Of a refusal it has the code alone, because its words may change.
func goldenResult(res raftgroup.Result) string {
	switch {
	case errors.Is(res.Err, ErrStaleRevision):
		return "stale revision"
	case errors.Is(res.Err, ErrBlocked):
		return "blocked"
	case errors.Is(res.Err, ErrFenced):
		return "fenced"
	case res.Err != nil:
		return fmt.Sprintf("error code %d", shard.AppendError(nil, res.Err)[0])
	}
	text := fmt.Sprintf("revision %d, found %t", res.Revision, res.Found)
	if len(res.Data) > 0 {
		text += fmt.Sprintf(", value %x", res.Data)
	}
	if detail, ok := res.Detail.(*shard.Result); ok {
		response := shard.Response{Result: *detail}
		response.Result.FailedKey = nil // as the store does below version 15
		text += fmt.Sprintf(", response %x", shard.AppendResponse(nil, &response))
	}
	if res.Child != nil {
		text += ", child: " + goldenReplicaState(res.Child)
	}
	return text
}

func goldenReplicaState(s *storage.ReplicaState) string {
	text := fmt.Sprintf("applied %d in term %d, revisions %d to %d, %d versions, %d bytes, fence %x, descriptor %x", s.Applied, s.AppliedTerm,
		s.GCThreshold, s.LastRevision, s.Versions, s.Bytes, shard.AppendAttemptID(nil, s.Fence), shard.AppendDescriptor(nil, &s.Descriptor))
	for _, p := range s.Parts {
		text += fmt.Sprintf(", part %x", shard.AppendPart(nil, p))
	}
	for _, d := range s.Decisions {
		text += fmt.Sprintf(", decision %x", shard.AppendDecision(nil, d))
	}
	return text
}

// goldenState describes the stored state of a replica, with the digest of all versions in a span.
func goldenState(t *testing.T, f *fixture, span shard.Span) string {
	state, _, err := f.engine.ReplicaState(f.id)
	if err != nil {
		t.Fatal(err)
	}
	snapshot := f.engine.NewSnapshot()
	defer snapshot.Close()
	digest := snapshot.NewDigest(storage.DigestOptions{Span: span, UpTo: shard.MaxRevision})
	if _, done, err := digest.Part(1 << 20); !done || err != nil {
		t.Fatalf("digest: done %t, %v", done, err)
	}
	return fmt.Sprintf("data %.8x, %s", digest.Sum(nil), goldenReplicaState(&state))
}
