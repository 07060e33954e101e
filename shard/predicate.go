package shard

import (
	"bytes"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// Predicate is a condition on one field of a key. Its negation is a Predicate too: Accepts ^ AnyOrder.
type Predicate struct {
	Field   Field
	Accepts Order  // the outcomes with which it holds
	Value   []byte // the operand of FieldValue
	Number  int64  // the operand of the other fields
}

// Field is what a Predicate compares. Its numbers are stored in logs.
type Field byte

const (
	FieldValue Field = iota
	FieldRevision
	FieldCreateRevision
	FieldVersion
	FieldLease
)

// Order is a set of outcomes of comparing a field with an operand. Its bits are stored in logs.
type Order byte

const (
	Less Order = 1 << iota // the field is less than the operand
	Equal
	Greater
	Missing // the key has no value

	AnyOrder = Less | Equal | Greater | Missing
)

// OrderOf compares two numbers.
func OrderOf(field, operand int64) Order {
	switch {
	case field < operand:
		return Less
	case field > operand:
		return Greater
	}
	return Equal
}

// Holds reports whether a key meets the condition. Its Revision is 0 if it has no value. It panics if p.Field is unknown.
func (p *Predicate) Holds(key Row) bool {
	switch {
	case key.Revision == 0:
		return p.Accepts&Missing != 0
	case p.Field == FieldValue:
		return p.Accepts&OrderOf(int64(bytes.Compare(key.Value, p.Value)), 0) != 0
	}
	fields := [...]int64{FieldRevision: int64(key.Revision), FieldCreateRevision: int64(key.CreateRevision), FieldVersion: int64(key.Version), FieldLease: int64(key.Lease)}
	return p.Accepts&OrderOf(fields[p.Field], p.Number) != 0
}

func (p *Predicate) valid() bool { return p != nil && p.Field <= FieldLease && p.Accepts <= AnyOrder }

func appendPredicate(b []byte, p *Predicate) []byte {
	return codec.AppendBytes(codec.AppendUvarints(append(b, byte(p.Field), byte(p.Accepts)), uint64(p.Number)), p.Value)
}

func (r *reader) predicate() *Predicate {
	p := &Predicate{Field: Field(r.Byte()), Accepts: Order(r.Byte()), Number: int64(r.Uvarint()), Value: r.Bytes()}
	if !p.valid() {
		r.Fail("a predicate on field %d that accepts %#x", p.Field, p.Accepts)
	}
	return p
}
