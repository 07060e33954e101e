package catalog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// PolicyRecord is the record with the cluster's users and roles. It is immutable.
type PolicyRecord struct {
	Policy *auth.Policy
	// Confirmed: every node has stored a policy with this token key. So none serves with authentication off.
	Confirmed bool
	// Sequence grows with each write of the record, usually by 1. It is 0 in a cluster that has none.
	Sequence uint64
	// ChangeUnixNanos is set by a PolicyEdit whose change enters the history, which needs cluster version 16. It is 0
	// in a record that was read.
	ChangeUnixNanos int64

	history       policyHistory
	writers       []uint64 // IDs of the last writes, the newest first
	value         []byte
	encodedPolicy []byte // the end of value
}

const (
	policyFormat        = 1
	policyHistoryFormat = 2 // has the history between the flags and the policy
	flagConfirmed       = 1
	// policyWritersMax is the number of later writes after which a writer whose answer was lost cannot learn its outcome.
	policyWritersMax = 64
	// policyRacesMax bounds the races that one change may lose. Each means that another change has succeeded.
	policyRacesMax = 100
)

// SequenceWithoutRevocations is a sequence number that no record with a revoked certificate has. A write names the
// number under which its caller was checked, and 0 means that it needs no check (package policyseq). So a node whose
// cluster has no record yet names this one.
const SequenceWithoutRevocations = 1

// PolicyKey returns the key of the PolicyRecord. Only nodes may read it.
func PolicyKey() []byte { return append([]byte{shard.SystemKeyspace}, "policy"...) }

// Value returns the record as it is stored, or nil if the cluster has none. It has the token key and the hashes of passwords.
func (p *PolicyRecord) Value() []byte { return p.value }

// HasPolicyOf reports whether two records have the same policy. Revisions do not tell: a recovery may have come in between.
func (p *PolicyRecord) HasPolicyOf(other *PolicyRecord) bool {
	return p == other || bytes.Equal(p.encodedPolicy, other.encodedPolicy)
}

// succeed makes p the record that a writer puts in the place of previous.
func (p *PolicyRecord) succeed(previous *PolicyRecord, writer uint64) error {
	if p.Sequence > previous.Sequence {
		p.Sequence += policyWritersMax // so that no earlier writer looks for its ID in the wrong place
	} else {
		p.Sequence = previous.Sequence + 1
	}
	if len(p.Policy.Revocations) > 0 {
		p.Sequence = max(p.Sequence, SequenceWithoutRevocations+1)
	}
	p.writers = append([]uint64{writer}, previous.writers[:min(len(previous.writers), policyWritersMax-1)]...)
	return p.encode()
}

// encode sets the value. It returns auth.ErrTooLarge if the policy does not fit.
func (p *PolicyRecord) encode() error {
	policy, err := p.Policy.Encode()
	if err != nil {
		return err
	}
	b := p.head()
	for _, id := range p.writers {
		b = binary.BigEndian.AppendUint64(b, id)
	}
	var flags byte
	if p.Confirmed {
		flags = flagConfirmed
	}
	b = append(b, flags)
	if p.HasHistory() {
		b = codec.AppendBytes(codec.AppendUvarints(b, p.history.batches), p.history.recent)
	}
	p.value = append(b, policy...)
	p.encodedPolicy = p.value[len(b):]
	return nil
}

// DecodePolicyRecord decodes the record's value, which is empty if there is none. The record refers to it.
func DecodePolicyRecord(value []byte) (*PolicyRecord, error) {
	if len(value) == 0 {
		return &PolicyRecord{Policy: &auth.Policy{}}, nil
	}
	r := codec.NewReader(value)
	hasHistory := r.Format(policyFormat, policyHistoryFormat) == policyHistoryFormat
	p := &PolicyRecord{Sequence: r.Uvarint(), value: value}
	writers := r.Uvarint()
	if writers == 0 || writers > min(p.Sequence, policyWritersMax) {
		r.Fail("%d writers of %d writes", writers, p.Sequence)
	}
	for ; writers > 0 && r.Err() == nil; writers-- {
		if id := r.Take(8); r.Err() == nil {
			p.writers = append(p.writers, binary.BigEndian.Uint64(id))
		}
	}
	flags := r.Byte()
	if flags&^flagConfirmed != 0 {
		r.Fail("the flags %#x", flags)
	}
	p.Confirmed = flags == flagConfirmed
	if hasHistory {
		p.history = policyHistory{batches: r.Uvarint(), recent: r.Bytes()}
	}
	if hasHistory != p.HasHistory() {
		r.Fail("the history is empty")
	}
	p.encodedPolicy = r.Rest()
	err := r.Done()
	if err != nil {
		return nil, fmt.Errorf("the record of users and roles: %w", err)
	}
	if p.Policy, err = auth.DecodePolicy(p.encodedPolicy); err != nil {
		return nil, err
	}
	return p, nil
}

// readCommand returns the command that reads the record for a caller that has p.
func (p *PolicyRecord) readCommand() shard.Command {
	if p.Sequence == 0 {
		return shard.Command{Kind: shard.KindGet, Key: PolicyKey()} // there is no stamp to compare with
	}
	return shard.Command{Kind: shard.KindGetChanged, Key: PolicyKey(), Expect: p.stamp()}
}

// stamp returns the beginning of the value, which no other value has: the sequence number and the ID of the last write.
func (p *PolicyRecord) stamp() []byte {
	if p.Sequence == 0 {
		return nil
	}
	return binary.BigEndian.AppendUint64(p.head(), p.writers[0])
}

func (p *PolicyRecord) head() []byte {
	format := byte(policyFormat)
	if p.HasHistory() {
		format = policyHistoryFormat
	}
	return codec.AppendUvarints([]byte{format}, p.Sequence, uint64(len(p.writers)))
}

// orNewer returns the record that has a value or a stamp, which is p itself if that has not changed.
func (p *PolicyRecord) orNewer(value []byte) (*PolicyRecord, error) {
	if bytes.Equal(value, p.stamp()) || bytes.Equal(value, p.value) {
		return p, nil
	}
	return DecodePolicyRecord(value)
}

// ReadPolicy reads the record, linearizably. It returns known itself if that is still the record. Unlike the other methods it
// makes one attempt, because its caller holds a lease from the start of the read.
func (c *Catalog) ReadPolicy(known *PolicyRecord, timeout time.Duration, done func(*PolicyRecord, error)) {
	c.kv.Do(known.readCommand(), timeout, func(res shard.Result, err error) {
		c.queue.Submit(func() {
			if err != nil {
				done(nil, fmt.Errorf("reading users and roles: %w", err))
				return
			}
			done(known.orNewer(res.Value))
		})
	})
}

// PolicyEdit returns the successor of a record, with Policy and Confirmed set, or nil to leave the record as it is. It runs again
// whenever another writer was faster. If it sets a Sequence above the current one, the record gets a higher one still.
type PolicyEdit func(current *PolicyRecord) (*PolicyRecord, error)

// ChangePolicy changes the record, and returns what it wrote or left. known is any earlier record. An error of edit is returned
// as it is, and nothing was written then. Other errors wrap shard.ErrUndetermined if the change may take effect.
//
// The change takes effect at most once. Running edit again after a lost answer would turn "add a user" into "the user exists". So
// the record names its last writers, and a writer looks for its own ID there.
func (c *Catalog) ChangePolicy(known *PolicyRecord, edit PolicyEdit, done func(*PolicyRecord, error)) {
	w := &policyWriter{id: c.env.Uint64(), current: known, edit: edit, done: done}
	w.request = request{c: c, what: "changing users and roles", end: w.fail}
	w.run(func() { w.do(w.current.readCommand(), w.examine) })
}

// policyWriter is one call of ChangePolicy.
type policyWriter struct {
	request
	id      uint64
	edit    PolicyEdit
	done    func(*PolicyRecord, error)
	current *PolicyRecord // as last read
	sent    *PolicyRecord // a write whose outcome is not known, or nil
	races   int
}

// examine continues with the record that a read, or a compare that did not hold, has returned.
func (w *policyWriter) examine(res shard.Result) {
	current, err := w.current.orNewer(res.Value)
	if err != nil {
		w.fail(err)
		return
	}
	unchanged := current == w.current
	w.current = current
	switch {
	case w.sent == nil:
		w.propose()
	case unchanged:
		w.send() // the earlier attempt may still be on its way, and only one of the two can succeed
	case current.Sequence < w.sent.Sequence || current.Sequence-w.sent.Sequence >= uint64(len(current.writers)):
		w.fail(fmt.Errorf("%s: the record was changed too often since", w.what))
	case current.writers[current.Sequence-w.sent.Sequence] == w.id:
		w.done(w.sent, nil)
	default:
		w.sent = nil
		if w.races++; w.races >= policyRacesMax {
			w.fail(fmt.Errorf("%s: %d other writers were faster: %w", w.what, w.races, shard.ErrBusy))
			return
		}
		w.propose()
	}
}

func (w *policyWriter) propose() {
	next, err := w.edit(w.current)
	if err == nil && next == nil {
		w.done(w.current, nil)
		return
	}
	if err != nil {
		w.fail(err)
		return
	}
	w.enterChange(next, func() {
		if err := next.succeed(w.current, w.id); err != nil {
			w.fail(err)
			return
		}
		w.sent = next
		w.send()
	})
}

func (w *policyWriter) send() {
	old := w.current.value
	w.do(shard.Command{Kind: shard.KindCompareAndPut, Key: PolicyKey(), Expect: old, ExpectAbsent: old == nil, Value: w.sent.value}, func(res shard.Result) {
		if res.Found {
			w.done(w.sent, nil)
			return
		}
		w.examine(res)
	})
}

func (w *policyWriter) fail(err error) {
	if w.sent != nil {
		err = fmt.Errorf("%w: %w", err, shard.ErrUndetermined)
	}
	w.done(nil, err)
}
