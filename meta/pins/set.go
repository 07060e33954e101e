package pins

import (
	"bytes"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/shard"
)

// Set is the pins of a cluster. It is immutable, and so are its pins. The empty set is nil.
type Set struct {
	all []*Pin // in order of prefix
	// boundaries are the full keys at which a prefix begins or ends, in order. owners has for each the index of the
	// longest prefix from there to the next one, or None.
	boundaries [][]byte
	owners     []int
}

// None is the index of no pin.
const None = -1

// NewSet returns the set of some pins, or an InvalidError. Of two with the same prefix the first one counts.
func NewSet(all ...*Pin) (*Set, error) {
	if len(all) == 0 {
		return nil, nil
	}
	all = slices.Clone(all)
	slices.SortStableFunc(all, func(a, b *Pin) int { return strings.Compare(a.Prefix, b.Prefix) })
	s := &Set{all: slices.CompactFunc(all, func(a, b *Pin) bool { return a.Prefix == b.Prefix })}
	if len(s.all) > CountMax {
		return nil, invalidf("cluster", "can have at most %d pins; remove one, or pin a common prefix", CountMax)
	}
	for _, p := range s.all {
		if err := p.Check(); err != nil {
			return nil, err
		}
		s.boundaries = append(s.boundaries, p.target().Borders()...)
	}
	slices.SortFunc(s.boundaries, bytes.Compare)
	s.boundaries = slices.CompactFunc(s.boundaries, bytes.Equal)
	s.owners = slices.Repeat([]int{None}, len(s.boundaries))
	for i, p := range s.all { // a longer prefix comes later
		span := p.Span()
		for k := s.boundariesBelow(span.Start); k < len(s.boundaries) && span.Contains(s.boundaries[k]); k++ {
			s.owners[k] = i
		}
	}
	return s, nil
}

// FromInfos returns the set of the pins that a node has listed.
func FromInfos(infos []*pb.PinInfo) (*Set, error) {
	var all []*Pin
	for _, info := range infos {
		all = append(all, FromProto(info.GetPin()))
	}
	return NewSet(all...)
}

// FromResponse is FromInfos for the outcome of a call of ListPins. A node that does not know the call has no pins.
func FromResponse(r *pb.ListPinsResponse, err error) (*Set, error) {
	if err != nil && status.Code(err) != codes.Unimplemented {
		return nil, err
	}
	return FromInfos(r.GetPins())
}

// All returns the pins in order of prefix. The caller must not modify the slice.
func (s *Set) All() []*Pin {
	if s == nil {
		return nil
	}
	return s.all
}

// Find returns the pin with exactly that prefix, or nil.
func (s *Set) Find(prefix string) *Pin {
	if i := slices.IndexFunc(s.All(), func(p *Pin) bool { return p.Prefix == prefix }); i >= 0 {
		return s.all[i]
	}
	return nil
}

// Enclosing returns the pin with the longest prefix that is a shorter beginning of another, or nil.
func (s *Set) Enclosing(prefix string) *Pin {
	for _, p := range slices.Backward(s.All()) {
		if len(p.Prefix) < len(prefix) && strings.HasPrefix(prefix, p.Prefix) {
			return p
		}
	}
	return nil
}

// Binding returns the pin by locality that binds the keys of a pin: itself, or the longest one around it; nil: there is
// none. So a pin of eu/hot/ by nodes is repaired within the locality of eu/. The pin may be nil.
func (s *Set) Binding(pin *Pin) *Pin {
	for pin != nil && pin.Locality == "" {
		pin = s.Enclosing(pin.Prefix)
	}
	return pin
}

// Has reports whether the set has an equal pin.
func (s *Set) Has(p *Pin) bool { return slices.ContainsFunc(s.All(), p.Equal) }

// With returns the set in which p has replaced any pin of its prefix.
func (s *Set) With(p *Pin) (*Set, error) { return NewSet(append([]*Pin{p}, s.All()...)...) }

// Without returns the set without the pin of a prefix.
func (s *Set) Without(prefix string) (*Set, error) {
	return NewSet(slices.DeleteFunc(slices.Clone(s.All()), func(p *Pin) bool { return p.Prefix == prefix })...)
}

// Equal reports whether two sets have the same pins.
func (s *Set) Equal(other *Set) bool { return slices.EqualFunc(s.All(), other.All(), (*Pin).Equal) }

func (s *Set) boundariesBelow(key []byte) int {
	i, _ := slices.BinarySearchFunc(s.boundaries, key, bytes.Compare)
	return i
}

// Locate returns the index in All of the longest prefix that a span starts in, or None. inside has the full keys within
// the span at which another pin or none takes over, in order. The caller must not modify it.
func (s *Set) Locate(span shard.Span) (index int, inside [][]byte) {
	if s == nil {
		return None, nil
	}
	next, found := slices.BinarySearchFunc(s.boundaries, span.Start, bytes.Compare)
	if found {
		next++
	}
	index = None
	if next > 0 {
		index = s.owners[next-1]
	}
	return index, s.boundaries[next:max(next, s.boundariesBelow(span.End))]
}

// Of returns the pin of all keys of a span, or nil.
func (s *Set) Of(span shard.Span) *Pin {
	if index, inside := s.Locate(span); index != None && len(inside) == 0 {
		return s.all[index]
	}
	return nil
}

// AcceptsLowerTolerance reports whether the pin of all keys of a span has AcceptLowerTolerance.
func (s *Set) AcceptsLowerTolerance(span shard.Span) bool {
	pin := s.Of(span)
	return pin != nil && pin.AcceptLowerTolerance
}

// Parts calls visit for each part of a span that has one pin, with that pin's index in All.
func (s *Set) Parts(span shard.Span, visit func(index int, part shard.Span)) {
	for {
		index, inside := s.Locate(span)
		part := span
		if len(inside) > 0 {
			part.End = inside[0]
		}
		if index != None {
			visit(index, part)
		}
		if len(inside) == 0 {
			return
		}
		span.Start = part.End
	}
}

// AppendSet appends the encoding of a set, for the meta shard and for backups. Nothing may follow it. The fields of
// cluster version 16 come after the last pin, and only if some pin uses them. So an older binary reads all other sets,
// and rejects these.
func AppendSet(b []byte, s *Set) []byte {
	b = codec.AppendUvarints(b, uint64(len(s.All())))
	for _, p := range s.All() {
		b = codec.AppendBytes(codec.AppendBytes(b, p.Prefix), string(p.Locality))
		b = codec.AppendUvarints(b, uint64(p.Leader), uint64(len(p.Nodes)))
		for _, id := range p.Nodes {
			b = codec.AppendUvarints(b, uint64(id))
		}
	}
	if !slices.ContainsFunc(s.All(), func(p *Pin) bool { return p.ClusterVersion() >= clusterversion.V16 }) {
		return b
	}
	for _, p := range s.All() {
		var flags byte
		if p.AcceptLowerTolerance {
			flags = flagAcceptLowerTolerance
		}
		b = codec.AppendBytes(append(b, flags), string(p.LeaderLocality))
	}
	return b
}

const flagAcceptLowerTolerance = 1

// ReadSet reads what AppendSet has written.
func ReadSet(r *codec.Reader) *Set {
	var all []*Pin
	for count := r.Uvarint(); count > 0 && r.Err() == nil; count-- {
		p := &Pin{Prefix: string(r.Bytes()), Locality: shard.Locality(r.Bytes()), Leader: shard.NodeID(r.Uvarint())}
		for nodes := r.Uvarint(); nodes > 0 && r.Err() == nil; nodes-- {
			p.Nodes = append(p.Nodes, shard.NodeID(r.Uvarint()))
		}
		all = append(all, p)
	}
	if r.Len() > 0 {
		for _, p := range all {
			flags := r.Byte()
			if flags&^flagAcceptLowerTolerance != 0 {
				r.Fail("a pin has the unknown flags %#x", flags)
			}
			p.AcceptLowerTolerance, p.LeaderLocality = flags != 0, shard.Locality(r.Bytes())
		}
	}
	s, err := NewSet(all...)
	if err != nil && r.Err() == nil {
		r.Fail("%v", err)
	}
	return s
}
