package shard

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// A transaction is a batch whose keys lie in several shards. The shard of its anchor decides it
// (Command.RoutingKey). In each other shard an attempt to carry it out holds a part, until the
// decision is known there. Package replica explains the protocol.

// AttemptID identifies one attempt to carry out a transaction, forever. IDs are ordered: a node gives
// each attempt a larger one than those that it has seen.
type AttemptID struct {
	Counter     uint64
	Node        NodeID // of the leader that coordinates the attempt
	Incarnation uint64 // of that node
}

// Compare returns -1, 0 or 1 if a is below, equal to or above b.
func (a AttemptID) Compare(b AttemptID) int {
	return cmp.Or(cmp.Compare(a.Counter, b.Counter), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Incarnation, b.Incarnation))
}

// IsZero reports whether a is not set. It is below every attempt.
func (a AttemptID) IsZero() bool { return a == AttemptID{} }

func (a AttemptID) String() string { return fmt.Sprintf("%d.%d.%d", a.Counter, a.Node, a.Incarnation) }

// AppendAttemptID appends the encoding of a to b.
func AppendAttemptID(b []byte, a AttemptID) []byte {
	return codec.AppendUvarints(b, a.Counter, uint64(a.Node), a.Incarnation)
}

// ReadAttemptID reads what AppendAttemptID appended.
func ReadAttemptID(r *codec.Reader) AttemptID {
	return AttemptID{Counter: r.Uvarint(), Node: NodeID(r.Uvarint()), Incarnation: r.Uvarint()}
}

// Transaction is what a command says of the transaction that it belongs to.
type Transaction struct {
	Attempt AttemptID
	// Age is the same for all attempts of the transaction. Of two transactions that meet, the one with the
	// lower Age is older and waits; the other one gives way. KindPrepare and KindDecide have it.
	Age AttemptID

	// For KindPrepare: the anchor, and the operation of the client's batch. Command.Op is that of
	// the command itself, which its sender may repeat.
	Anchor        []byte
	Alone         bool // the attempt holds no other part, and so it may wait for older transactions
	Op            OpID
	StartRevision Revision
	Retry         bool

	// For KindDecide: a key in each shard with a part; whether all compares of these hold; the newest
	// revision that they or the floors of appends name; and what the parts have read and may remove, in both lists.
	Parts     [][]byte
	Held      bool // also for KindResolve: the list that was chosen
	Since     Revision
	Elsewhere BatchSize
	// AddFails is of the parts in KindDecide, and that of the decision in KindResolve.
	AddFails AddFails

	// SharesCounters lets the part of a KindPrepare hold its counters together with others (shared_adds.go). In
	// KindDecide and KindResolve it says that the attempt has such a part. It belongs to cluster version 16.
	SharesCounters bool
	// After is, in a KindResolve with SharesCounters, the attempt whose part has to end first. It may be zero.
	After AttemptID
}

// AddFails names the lists of a transaction in which an add fails. If such a list is chosen, no shard writes anything.
type AddFails struct{ Then, Else bool }

// In reports whether an add fails in the list that the compares have chosen.
func (f AddFails) In(held bool) bool { return (held && f.Then) || (!held && f.Else) }

// AddFailsIn returns what says that an add fails in the list that the compares have chosen, if it does.
func AddFailsIn(held, fails bool) AddFails {
	return AddFails{Then: fails && held, Else: fails && !held}
}

// The bits of an outcome, in KindDecide, KindResolve and a decision.
const (
	outcomeHeld = 1 << iota
	outcomeAddFailsInThen
	outcomeAddFailsInElse
	outcomeSharesCounters
	outcomeKnown = 1<<iota - 1
)

// The bits of the first flags of a KindPrepare.
const (
	prepareAlone = 1 << iota
	prepareSharesCounters
	prepareKnown = 1<<iota - 1
)

func appendOutcome(b []byte, held bool, fails AddFails, sharesCounters bool) []byte {
	return append(b, bitIf(held, outcomeHeld)|bitIf(sharesCounters, outcomeSharesCounters)|
		bitIf(fails.Then, outcomeAddFailsInThen)|bitIf(fails.Else, outcomeAddFailsInElse))
}

func (r *reader) outcome() (held bool, fails AddFails, sharesCounters bool) {
	bits := r.Byte()
	if bits&^outcomeKnown != 0 {
		r.Fail("outcome %#x of a transaction", bits)
	}
	fails = AddFails{bits&outcomeAddFailsInThen != 0, bits&outcomeAddFailsInElse != 0}
	return bits&outcomeHeld != 0, fails, bits&outcomeSharesCounters != 0
}

func appendTransaction(b []byte, c *Command) []byte {
	t := c.Transaction
	b = AppendAttemptID(b, t.Attempt)
	switch c.Kind {
	case KindPrepare:
		b = AppendAttemptID(b, t.Age)
		b = codec.AppendBytes(b, t.Anchor)
		b = appendBool(append(b, bitIf(t.Alone, prepareAlone)|bitIf(t.SharesCounters, prepareSharesCounters)), t.Retry)
		b = codec.AppendUvarints(b, uint64(t.Op.Session), t.Op.Sequence, uint64(t.StartRevision))
		return appendBatch(b, c)
	case KindDecide:
		b = appendOutcome(AppendAttemptID(b, t.Age), t.Held, t.AddFails, t.SharesCounters)
		b = codec.AppendUvarints(b, uint64(t.Since), t.Elsewhere.Rows, t.Elsewhere.Bytes, t.Elsewhere.Deleted, uint64(len(t.Parts)))
		for _, key := range t.Parts {
			b = codec.AppendBytes(b, key)
		}
		return appendBatch(b, c)
	case KindResolve:
		b = codec.AppendUvarints(appendOutcome(b, t.Held, t.AddFails, t.SharesCounters), uint64(c.Revision))
		if t.SharesCounters {
			b = AppendAttemptID(b, t.After)
		}
	}
	return append(b, c.Key...)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// transaction decodes what appendTransaction appended.
func (r *reader) transaction(c *Command) {
	t := &Transaction{Attempt: ReadAttemptID(&r.Reader)}
	c.Transaction = t
	switch c.Kind {
	case KindPrepare:
		t.Age, t.Anchor = ReadAttemptID(&r.Reader), r.Bytes()
		flags := r.Byte()
		if flags&^prepareKnown != 0 {
			r.Fail("flags %#x of a prepare", flags)
		}
		t.Alone, t.SharesCounters, t.Retry = flags&prepareAlone != 0, flags&prepareSharesCounters != 0, r.bool()
		t.Op = OpID{Session: Session(r.Uvarint()), Sequence: r.Uvarint()}
		t.StartRevision = r.revision()
		r.batch(c)
		return
	case KindDecide:
		t.Age = ReadAttemptID(&r.Reader)
		t.Held, t.AddFails, t.SharesCounters = r.outcome()
		t.Since = r.revision()
		t.Elsewhere = BatchSize{Rows: r.Uvarint(), Bytes: r.Uvarint(), Deleted: r.Uvarint()}
		t.Parts = r.partKeys()
		r.batch(c)
		return
	case KindResolve:
		t.Held, t.AddFails, t.SharesCounters = r.outcome()
		c.Revision = r.revision()
		if t.SharesCounters {
			t.After = ReadAttemptID(&r.Reader)
		}
	}
	c.Key = r.Rest()
}

func (r *reader) bool() bool {
	v := r.Byte()
	if v > 1 {
		r.Fail("%d is not a truth value", v)
	}
	return v == 1
}

// partKeys reads a key of each shard with a part.
func (r *reader) partKeys() [][]byte {
	n := r.Uvarint()
	if n > uint64(min(r.Len(), DecisionBytesMax)) {
		r.Fail("%d keys", n)
		return nil
	}
	var keys [][]byte
	for range n {
		keys = append(keys, r.Bytes())
	}
	return keys
}

// Decision is the proof that a transaction was decided. The deciding shard keeps it until no shard
// has a part any more. It is part of the replicated state, and is never modified.
type Decision struct {
	Attempt  AttemptID
	Revision Revision // of all writes of the transaction
	Held     bool     // all compares hold
	Parts    [][]byte // a key in each shard with a part
	// AddFailed says that an add of the chosen list has failed. The parts end at Revision, and write nothing.
	AddFailed bool
	// SharesCounters says that a part holds its counters together with others; see ResolveAmong.
	SharesCounters bool
}

// Decide returns the command that decides a batch in the shard that has the share own.
func (c *Command) Decide(own *Share, x *Transaction) Command {
	d := *c
	d.Kind, d.Transaction = KindDecide, x
	d.Compares, d.Then, d.Else = own.Compares, own.Then, own.Else
	d.ignoredFlags = 0 // a later release may give these bits a meaning in a decision
	return d
}

// Resolve returns the command that ends the part in the shard of a key. A decision without a Revision stands for none.
func (d *Decision) Resolve(key []byte) *Command {
	return &Command{Kind: KindResolve, Key: key, Revision: d.Revision,
		Transaction: &Transaction{Attempt: d.Attempt, Held: d.Held, AddFails: AddFailsIn(d.Held, d.AddFailed),
			SharesCounters: d.SharesCounters}}
}

// FenceResult returns the decision as the result of a KindFence. Its Count is 1 if an add has failed.
func (d *Decision) FenceResult() Result {
	return Result{Revision: d.Revision, Found: d.Held, Count: uint64(bitIf(d.AddFailed, 1))}
}

// FencedDecision returns the decision in the result of a KindFence, without Parts and SharesCounters.
func FencedDecision(attempt AttemptID, res *Result) *Decision {
	return &Decision{Attempt: attempt, Revision: res.Revision, Held: res.Found, AddFailed: res.Count != 0}
}

// AppendDecision appends the encoding of d to b.
func AppendDecision(b []byte, d *Decision) []byte {
	b = appendOutcome(AppendAttemptID(b, d.Attempt), d.Held, AddFailsIn(d.Held, d.AddFailed), d.SharesCounters)
	b = codec.AppendUvarints(b, uint64(d.Revision), uint64(len(d.Parts)))
	for _, key := range d.Parts {
		b = codec.AppendBytes(b, key)
	}
	return b
}

// DecodeDecision decodes what AppendDecision appended. The decision shares no memory with b.
func DecodeDecision(b []byte) (*Decision, error) {
	r := newReader(bytes.Clone(b))
	attempt := ReadAttemptID(&r.Reader)
	held, fails, sharesCounters := r.outcome()
	if fails.In(!held) {
		r.Fail("a decision about the list that was not chosen")
	}
	d := &Decision{Attempt: attempt, Held: held, AddFailed: fails.In(held), Revision: r.revision(), Parts: r.partKeys(),
		SharesCounters: sharesCounters}
	return d, r.Done()
}
