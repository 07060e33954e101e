package shard

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func drawBytes(t *rapid.T, name string) []byte {
	return rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(t, name)
}

func drawRevision(t *rapid.T, name string) Revision {
	return Revision(rapid.Uint64Range(0, uint64(MaxRevision)).Draw(t, name))
}

var drawnKinds = append(kindsWith(Kind.IsWrite), KindGet, KindScan, KindAllocate, KindEvaluate)

// drawCommand sets exactly the fields that the encoding of its kind has.
func drawCommand(t *rapid.T) Command {
	c := Command{
		Kind:          rapid.SampledFrom(drawnKinds).Draw(t, "kind"),
		Retry:         rapid.Bool().Draw(t, "retry"),
		Op:            OpID{Session(rapid.Uint64().Draw(t, "session")), rapid.Uint64().Draw(t, "sequence")},
		StartRevision: drawRevision(t, "start revision"),
	}
	switch c.Kind {
	case KindPut:
		c.Key, c.Value = drawBytes(t, "key"), drawBytes(t, "value")
	case KindDelete:
		c.Key = drawBytes(t, "key")
	case KindIncrement:
		c.Key, c.Delta = drawBytes(t, "key"), rapid.Uint64().Draw(t, "delta")
	case KindCompareAndPut:
		c.Key, c.Expect, c.Value = drawBytes(t, "key"), drawBytes(t, "expect"), drawBytes(t, "value")
		c.ExpectAbsent, c.Delete = rapid.Bool().Draw(t, "absent"), rapid.Bool().Draw(t, "remove")
	case KindGet:
		c.Key, c.Revision = drawBytes(t, "key"), drawRevision(t, "revision")
		c.Stale, c.AtNewest = rapid.Bool().Draw(t, "stale"), rapid.Bool().Draw(t, "at newest")
	case KindScan:
		c.Stale = rapid.Bool().Draw(t, "stale")
		c.Start, c.End = drawBytes(t, "start"), drawBytes(t, "end")
		c.Limit, c.Bytes, c.Revision = rapid.Uint64().Draw(t, "limit"), rapid.Uint64().Draw(t, "bytes"), drawRevision(t, "revision")
		c.Reverse, c.KeysOnly = rapid.Bool().Draw(t, "reverse"), rapid.Bool().Draw(t, "keys only")
		c.AnyReplica = rapid.Bool().Draw(t, "any replica")
	case KindDeleteRange:
		c.Start, c.End, c.Limit = drawBytes(t, "start"), drawBytes(t, "end"), rapid.Uint64().Draw(t, "limit")
	case KindAllocate:
		c.Limit = rapid.Uint64().Draw(t, "limit")
	case KindSetGCThreshold:
		c.Revision = drawRevision(t, "revision")
	case KindCompareDigest:
		c.DigestIndex, c.DigestApplied, c.Value = rapid.Uint64().Draw(t, "digest index"), rapid.Uint64().Draw(t, "digest applied"), drawBytes(t, "value")
	case KindSplit:
		c.Key, c.ConfVersion, c.Child = drawBytes(t, "key"), rapid.Uint64().Draw(t, "conf version"), ID(rapid.Uint64().Draw(t, "child"))
		c.ChildKeys, c.ChildBytes = rapid.Uint64().Draw(t, "keys"), rapid.Uint64().Draw(t, "bytes")
		c.Mergeable = rapid.Bool().Draw(t, "mergeable")
	case KindKeep:
		c.Key, c.ConfVersion, c.Mergeable = drawBytes(t, "key"), rapid.Uint64().Draw(t, "conf version"), rapid.Bool().Draw(t, "remove")
	case KindBeginMerge, KindFreeze, KindCommitMerge, KindAbortMerge, KindThaw, KindEndMerge:
		drawMerge(t, &c)
	case KindEvaluate:
		c.Revision = drawRevision(t, "revision")
		drawBatch(t, &c)
	case KindBatch:
		c.Age = drawRevision(t, "age")
		drawBatch(t, &c)
	case KindPrepare, KindResolve, KindFence, KindDecide, KindForget:
		drawTransaction(t, &c)
	case KindSweep:
		c.Transaction = &Transaction{Attempt: AttemptID{Counter: rapid.Uint64().Draw(t, "attempt")}}
		c.Start, c.End, c.Value = drawBytes(t, "cursor"), drawBytes(t, "next cursor"), drawBytes(t, "keys")
	}
	return c
}

func drawMerge(t *rapid.T, c *Command) {
	number := func(name string) uint64 { return rapid.Uint64().Draw(t, name) }
	m := &MergeCommand{ID: MergeID{ID(number("left")), number("conf version")}}
	c.Merge, c.Key, c.Revision = m, drawBytes(t, "key"), drawRevision(t, "revision")
	if hasRightDescriptor(c.Kind) {
		m.Right = sampleDescriptor()
	}
	m.Right.ID, m.Right.Epoch = ID(number("right")), Epoch{number("right's version"), number("right's conf version")}
	if c.Kind == KindCommitMerge {
		m.Right.Merge = m.in(MergeFrozen)
		m.Frozen = FrozenState{LastRevision: drawRevision(t, "last"), GCThreshold: drawRevision(t, "threshold"), Versions: number("versions"), Bytes: number("bytes")}
	}
}

func drawTransaction(t *rapid.T, c *Command) {
	drawAttempt := func() AttemptID {
		return AttemptID{Counter: rapid.Uint64().Draw(t, "attempt"), Node: NodeID(rapid.Uint64().Draw(t, "node")), Incarnation: rapid.Uint64().Draw(t, "incarnation")}
	}
	x := &Transaction{Attempt: drawAttempt()}
	c.Transaction = x
	switch c.Kind {
	case KindPrepare:
		x.Age, x.Anchor, x.Alone, x.Retry, x.StartRevision = drawAttempt(), drawBytes(t, "anchor"), rapid.Bool().Draw(t, "alone"), rapid.Bool().Draw(t, "retry"), drawRevision(t, "start")
		x.Op = OpID{Session: Session(rapid.Uint64().Draw(t, "session")), Sequence: rapid.Uint64().Draw(t, "sequence")}
		drawBatch(t, c)
	case KindDecide:
		x.Age, x.Held, x.Since = drawAttempt(), rapid.Bool().Draw(t, "held"), drawRevision(t, "since")
		x.Elsewhere = BatchSize{Rows: rapid.Uint64().Draw(t, "rows"), Bytes: rapid.Uint64().Draw(t, "bytes"), Deleted: rapid.Uint64().Draw(t, "deleted")}
		for range rapid.IntRange(0, 3).Draw(t, "parts") {
			x.Parts = append(x.Parts, drawBytes(t, "part"))
		}
		drawBatch(t, c)
	case KindResolve:
		x.Held, c.Revision, c.Key = rapid.Bool().Draw(t, "held"), drawRevision(t, "revision"), drawBytes(t, "key")
	default:
		c.Key = drawBytes(t, "key")
	}
}

func drawBatch(t *rapid.T, c *Command) {
	for range rapid.IntRange(0, 3).Draw(t, "compares") {
		x := Compare{Kind: CompareKind(rapid.IntRange(int(CompareValue), int(ComparePredicate)).Draw(t, "compare")), Key: drawBytes(t, "key")}
		switch x.Kind {
		case CompareValue:
			x.Value = drawBytes(t, "value")
		case ComparePredicate:
			x.Predicate = &Predicate{Field: Field(rapid.ByteMax(byte(FieldLease)).Draw(t, "field")), Accepts: Order(rapid.ByteMax(byte(AnyOrder)).Draw(t, "accepts")),
				Number: rapid.Int64().Draw(t, "number"), Value: []byte("operand")}
		case CompareRevision:
			x.Revision = drawRevision(t, "revision")
		case CompareUnchanged:
			x.End, x.Revision = drawBytes(t, "end"), drawRevision(t, "revision")
		}
		c.Compares = append(c.Compares, x)
	}
	for _, ops := range []*[]BatchOp{&c.Then, &c.Else} {
		for range rapid.IntRange(0, 3).Draw(t, "operations") {
			o := BatchOp{Kind: rapid.SampledFrom([]Kind{KindPut, KindDelete, KindGet, KindScan, KindDeleteRange, KindDeleteAll}).Draw(t, "operation"), Key: drawBytes(t, "key")}
			switch o.Kind {
			case KindPut:
				o.Value = drawBytes(t, "value")
			case KindDeleteRange:
				o.End = drawBytes(t, "end")
			case KindDeleteAll:
				o.End, o.Lease, o.Revision = drawBytes(t, "end"), LeaseID(drawRevision(t, "lease")), drawRevision(t, "revision")
			case KindScan:
				o.End, o.Limit = drawBytes(t, "end"), rapid.Uint64().Draw(t, "limit")
				o.Reverse, o.KeysOnly = rapid.Bool().Draw(t, "reverse"), rapid.Bool().Draw(t, "keys only")
			}
			*ops = append(*ops, o)
		}
	}
}

func TestCommandsAndRequestsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var commands []Command
		var sent []Request
		frame := BeginRequests(nil)
		for range rapid.IntRange(0, 5).Draw(t, "requests") {
			c := drawCommand(t)
			q := Request{ID: rapid.Uint64().Draw(t, "id"), Command: AppendCommand(nil, &c), Target: Target{
				Shard: ID(rapid.Uint64().Draw(t, "shard")), EpochVersion: rapid.Uint64().Draw(t, "version"),
				Replica: ReplicaID(rapid.Uint64().Draw(t, "replica")), Term: rapid.Uint64().Draw(t, "term")}}
			commands, sent = append(commands, c), append(sent, q)
			frame = AppendRequest(frame, &q)
		}
		i := 0
		if err := DecodeRequests(frame, func(q Request) {
			if q.ID != sent[i].ID || q.Target != sent[i].Target || !bytes.Equal(q.Command, sent[i].Command) {
				t.Fatalf("request %+v became %+v", sent[i], q)
			}
			var c Command
			if err := DecodeCommand(q.Command, &c); err != nil || !sameCommand(&c, &commands[i]) {
				t.Fatalf("command %+v became %+v, %v", commands[i], c, err)
			}
			i++
		}); err != nil || i != len(sent) {
			t.Fatalf("%d of %d requests, %v", i, len(sent), err)
		}
	})
}

// A frame that is cut short has the requests before the cut. It is malformed unless the cut is
// between two requests.
func TestCutFramesAreRefused(t *testing.T) {
	frame := BeginRequests(nil)
	whole := map[int]int{len(frame): 0}
	for i, s := range sampleCommands() {
		frame = AppendRequest(frame, &Request{ID: uint64(i), Target: Target{1, 1, 1, 1}, Command: AppendCommand(nil, &s.c)})
		whole[len(frame)] = i + 1
	}
	for cut := range len(frame) + 1 {
		n := 0
		err := DecodeRequests(frame[:cut], func(Request) { n++ })
		want, ok := whole[cut]
		if ok != (err == nil) || ok && n != want {
			t.Errorf("cut at %d: %d requests, %v", cut, n, err)
		}
	}
}

func TestDescriptorsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := Descriptor{ID: ID(rapid.Uint64().Draw(t, "id")),
			Epoch: Epoch{rapid.Uint64().Draw(t, "version"), rapid.Uint64().Draw(t, "conf version")}}
		d.Span.Start = append([]byte{UserKeyspace}, drawBytes(t, "start")...)
		d.Span.End = append(bytes.Clone(d.Span.Start), byte(rapid.IntRange(0, 255).Draw(t, "end")))
		next := ReplicaID(1)
		for range rapid.IntRange(0, maxReplicas).Draw(t, "replicas") {
			next += ReplicaID(rapid.IntRange(0, 200).Draw(t, "gap"))
			d.Replicas = append(d.Replicas, Replica{ID: next, Node: NodeID(rapid.Uint64().Draw(t, "node")), Role: Role(rapid.IntRange(int(Voter), int(Outgoing)).Draw(t, "role"))})
			next++
		}
		d.NextReplica = next
		b := AppendDescriptor(nil, &d)
		got, err := DecodeDescriptor(b)
		if err != nil || !sameDescriptor(&d, &got) {
			t.Fatalf("%+v became %+v, %v", d, got, err)
		}
		clear(b) // the result shares no memory with its source
		if !sameDescriptor(&d, &got) {
			t.Fatal("the descriptor changed with the bytes that it was read from")
		}
		c := d.Clone()
		c.Span.Start[0], c.Replicas = 9, append(c.Replicas[:0], Replica{})
		if !sameDescriptor(&d, &got) {
			t.Fatal("the descriptor changed with its clone")
		}
	})
}

func TestResponsesRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := Response{ID: rapid.Uint64().Draw(t, "id")}
		if rapid.Bool().Draw(t, "failed") {
			p.Err = rapid.SampledFrom(sampleErrors()[1:]).Draw(t, "error").err
		} else {
			p.Result = Result{Revision: drawRevision(t, "revision"), Found: rapid.Bool().Draw(t, "found"), Value: drawBytes(t, "value"), Count: rapid.Uint64().Draw(t, "count")}
			for range rapid.IntRange(0, 4).Draw(t, "rows") {
				p.Result.Rows = append(p.Result.Rows, Row{Key: drawBytes(t, "key"), Value: drawBytes(t, "row value"), Revision: drawRevision(t, "row revision"), KeyMeta: KeyMeta{1, 2, 3}})
			}
			if rapid.Bool().Draw(t, "more") {
				p.Result.Resume = append([]byte{}, drawBytes(t, "resume")...)
			}
			for range rapid.IntRange(0, 2).Draw(t, "results") {
				p.Result.Results = append(p.Result.Results, Result{Revision: 5, Found: true, Value: drawBytes(t, "found"), KeyMeta: KeyMeta{4, 5, 6}, Rows: slices.Clone(p.Result.Rows)})
			}
			if c := p.Result.Clone(); fmt.Sprintf("%+v", c) != fmt.Sprintf("%+v", p.Result) {
				t.Fatalf("%+v is the clone of %+v", c, p.Result)
			}
		}
		n := 0
		newest, err := DecodeResponses(AppendResponse(BeginResponses(nil, 77), &p), func(got Response) {
			n++
			// Printed, a nil slice is like an empty one, as in the encoding.
			if got.ID != p.ID || !sameError(got.Err, p.Err) || fmt.Sprintf("%+v", got.Result) != fmt.Sprintf("%+v", p.Result) || (got.Result.Resume == nil) != (p.Result.Resume == nil) {
				t.Fatalf("%+v became %+v", p, got)
			}
		})
		if err != nil || n != 1 || newest != 77 {
			t.Fatalf("%d responses, %v", n, err)
		}
	})
}

func TestPageOfManyRowsIsRefused(t *testing.T) {
	rows := make([]Row, PageRowsMax+1)
	b := AppendResponse(BeginResponses(nil, 77), &Response{Result: Result{Rows: rows}})
	if _, err := DecodeResponses(b, func(Response) { t.Error("accepted") }); err == nil {
		t.Error("no error")
	}
	b = AppendResponse(BeginResponses(nil, 77), &Response{Result: Result{Rows: rows[1:]}})
	if _, err := DecodeResponses(b, func(Response) {}); err != nil {
		t.Error(err)
	}
}

// A WrongShardError with more descriptors than a decoder accepts is encoded without the rest.
func TestWrongShardErrorIsCut(t *testing.T) {
	d := sampleDescriptor()
	e := &WrongShardError{Shard: 1}
	for range descriptorsPerErrorMax + 1 {
		e.Descriptors = append(e.Descriptors, d)
	}
	sent, err := DecodeError(AppendError(nil, e))
	if err != nil || len(sent.(*WrongShardError).Descriptors) != descriptorsPerErrorMax {
		t.Errorf("%v", err)
	}
}

func TestFormattedUserKeysAreParsedBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := drawBytes(t, "key")
		got, err := ParseUserKey(FormatUserKey(key))
		if err != nil || !bytes.Equal(got, key) {
			t.Fatalf("%x is formatted as %q and parsed as %x, %v", key, FormatUserKey(key), got, err)
		}
		if FormatKey(UserKey(key)) != FormatUserKey(key) {
			t.Fatalf("%x is formatted differently with its keyspace", key)
		}
	})
}

func BenchmarkDecodeCommand(b *testing.B) {
	c := Command{Kind: KindPut, Op: OpID{1, 2}, Key: UserKey(make([]byte, 32)), Value: make([]byte, 256)}
	enc := AppendCommand(nil, &c)
	b.ReportAllocs()
	for b.Loop() {
		var c Command
		if err := DecodeCommand(enc, &c); err != nil {
			b.Fatal(err)
		}
		if err := c.Check(); err != nil {
			b.Fatal(err)
		}
	}
}

func TestAPageGrowsItsFrameOnce(t *testing.T) {
	row := Row{Key: []byte("key"), Value: make([]byte, 2048), Revision: 1 << 32}
	p, frame := &Response{Result: Result{Rows: slices.Repeat([]Row{row}, 500), Resume: row.Key}}, make([]byte, 0, 64)
	// Under the race detector slices.Grow allocates twice.
	if n := testing.AllocsPerRun(10, func() { AppendResponse(frame, p) }); n > 2 {
		t.Errorf("%v allocations", n)
	}
}
