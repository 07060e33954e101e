package shard

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// Role is a replica's role in the raft configuration of its shard.
type Role uint8

const (
	// Voter votes: in a simple configuration, or in both halves of a joint one.
	Voter Role = 1
	// Learner gets the log and does not vote.
	Learner Role = 2
	// Incoming votes only in the incoming half of a joint configuration. It becomes a voter
	// when the joint configuration is left.
	Incoming Role = 3
	// Outgoing votes only in the outgoing half. It becomes a learner when the joint
	// configuration is left.
	Outgoing Role = 4
)

func (r Role) String() string {
	switch r {
	case Voter:
		return "voter"
	case Learner:
		return "learner"
	case Incoming:
		return "incoming"
	case Outgoing:
		return "outgoing"
	}
	return fmt.Sprintf("role(%d)", uint8(r))
}

// Replica is one member of a shard.
type Replica struct {
	ID   ReplicaID
	Node NodeID
	Role Role
}

// Descriptor is a shard's span and replicas. The shard's own log is the authority for it. A
// descriptor and its slices are never modified once they are shared.
type Descriptor struct {
	ID       ID
	Span     Span
	Epoch    Epoch
	Replicas []Replica // in ascending order of ID
	// NextReplica is larger than the IDs of all replicas that the shard ever had.
	NextReplica ReplicaID

	// The fields from here on are zero in the directory and in errors.

	// Mergeable says that placement chose the start key, and may remove that border again. Other borders are kept.
	Mergeable bool
	Merge     Merge
}

// IsJoint reports whether the configuration is joint.
func (d *Descriptor) IsJoint() bool {
	for _, r := range d.Replicas {
		if r.Role == Incoming || r.Role == Outgoing {
			return true
		}
	}
	return false
}

// SpanError returns the error for an attempt with the retry mark whose keys begin in the shard's
// span and exceed it. An earlier attempt may have been applied before a split. What it wrote is in
// several shards now, so the outcome is lost. But if the shard still has its first span, no
// attempt was applied, and none that names this epoch will be. The error is ErrSpansShards then.
func (d *Descriptor) SpanError() error {
	if d.Epoch.Version == FirstVersion {
		return ErrSpansShards
	}
	return &OutcomeLostError{Reason: splitReason}
}

// splitReason is frozen: on the wire nothing else tells that cause from others.
const splitReason = "a split may have separated its keys since an earlier attempt"

// BySplit reports whether e is that of SpanError.
func (e *OutcomeLostError) BySplit() bool { return e.Reason == splitReason }

// Replica returns the replica with the given ID.
func (d *Descriptor) Replica(id ReplicaID) (Replica, bool) {
	for _, r := range d.Replicas {
		if r.ID == id {
			return r, true
		}
	}
	return Replica{}, false
}

// ReplicaOn returns the replica on the given node.
func (d *Descriptor) ReplicaOn(node NodeID) (Replica, bool) {
	for _, r := range d.Replicas {
		if r.Node == node {
			return r, true
		}
	}
	return Replica{}, false
}

// WasRemoved reports whether d proves that a replica was removed from the shard. The proof
// holds forever, because replica IDs ascend and are never reused.
func (d *Descriptor) WasRemoved(id ReplicaID) bool {
	_, member := d.Replica(id)
	return !member && id < d.NextReplica
}

// GaveUp reports whether a recovery that d follows has given up another shard: d's shard was recovered
// from a replica that lacked the split which created the other one, so d covers its keys.
//
// A split gives the child the parent's span and ConfVersion. So of two shards that cover the same key,
// the earlier one has the lower ConfVersion, and only a recovery leads to the reverse. The start key
// decides, because splits never move it: a late descriptor of a parent overlaps its children, but not
// the other way round. If d is in the directory, the proof holds forever.
func (d *Descriptor) GaveUp(other *Descriptor) bool {
	return d.ID != other.ID && d.Epoch.ConfVersion >= other.Epoch.ConfVersion+RecoveryJump && d.Span.Contains(other.Span.Start)
}

// Clone returns a deep copy of d.
func (d *Descriptor) Clone() Descriptor {
	c := *d
	c.Span.Start = append([]byte(nil), d.Span.Start...)
	c.Span.End = append([]byte(nil), d.Span.End...)
	c.Replicas = append([]Replica(nil), d.Replicas...)
	return c
}

const (
	// descriptorFormat stays 1 for good in the directory and in errors: clients of every release decode
	// descriptors there.
	descriptorFormat = 1
	// mergeDescriptorFormat has Mergeable and Merge, then the fields of format 1. Only nodes decode it.
	mergeDescriptorFormat = 2
	// maxReplicas bounds the replicas of a descriptor. A shard usually has three.
	maxReplicas = 64
)

// AppendDescriptor appends the encoding of d that clients decode to b. It lacks Mergeable and Merge.
func AppendDescriptor(b []byte, d *Descriptor) []byte {
	return appendDescriptorFields(append(b, descriptorFormat), d)
}

// AppendReplicatedDescriptor appends the encoding of all fields of d to b. It is that of AppendDescriptor if the others are zero.
func AppendReplicatedDescriptor(b []byte, d *Descriptor) []byte {
	m := &d.Merge
	if !d.Mergeable && m.Phase == NoMerge {
		return AppendDescriptor(b, d)
	}
	var flags byte
	if d.Mergeable {
		flags = descriptorMergeable
	}
	b = append(b, mergeDescriptorFormat, flags, byte(m.Phase))
	if m.Phase != NoMerge {
		b = codec.AppendUvarints(b, uint64(m.ID.Left), m.ID.ConfVersion, uint64(m.Right), m.RightEpoch.Version, m.RightEpoch.ConfVersion)
	}
	return appendDescriptorFields(b, d)
}

const descriptorMergeable = 1 << 0

func appendDescriptorFields(b []byte, d *Descriptor) []byte {
	b = binary.AppendUvarint(b, uint64(d.ID))
	b = codec.AppendBytes(b, d.Span.Start)
	b = codec.AppendBytes(b, d.Span.End)
	b = codec.AppendUvarints(b, d.Epoch.Version, d.Epoch.ConfVersion, uint64(d.NextReplica), uint64(len(d.Replicas)))
	for _, r := range d.Replicas {
		b = codec.AppendUvarints(b, uint64(r.ID), uint64(r.Node))
		b = append(b, byte(r.Role))
	}
	return b
}

// DecodeDescriptor decodes what AppendDescriptor appended. The result shares no memory
// with b.
func DecodeDescriptor(b []byte) (Descriptor, error) {
	r := newReader(b)
	r.Format(descriptorFormat)
	d := r.descriptorFields()
	return d, r.Done()
}

// DecodeReplicatedDescriptor decodes what AppendReplicatedDescriptor appended. The result shares no memory with b.
func DecodeReplicatedDescriptor(b []byte) (Descriptor, error) {
	r := newReader(b)
	d := r.replicatedDescriptor()
	return d, r.Done()
}

func (r *reader) replicatedDescriptor() Descriptor {
	if r.Format(descriptorFormat, mergeDescriptorFormat) != mergeDescriptorFormat {
		return r.descriptorFields()
	}
	flags, m := r.Byte(), Merge{Phase: MergePhase(r.Byte())}
	if r.Err() == nil && (flags&^descriptorMergeable != 0 || m.Phase > MergeFrozen || flags == 0 && m.Phase == NoMerge) {
		r.Fail("a descriptor of format %d with flags %#x and phase %d", mergeDescriptorFormat, flags, m.Phase)
	}
	if m.Phase != NoMerge {
		m.ID = MergeID{Left: ID(r.Uvarint()), ConfVersion: r.Uvarint()}
		m.Right, m.RightEpoch = ID(r.Uvarint()), Epoch{Version: r.Uvarint(), ConfVersion: r.Uvarint()}
	}
	d := r.descriptorFields()
	d.Mergeable, d.Merge = flags&descriptorMergeable != 0, m
	return d
}

func (r *reader) descriptorFields() Descriptor {
	var d Descriptor
	d.ID = ID(r.Uvarint())
	d.Span.Start = r.copyBytes()
	d.Span.End = r.copyBytes()
	d.Epoch.Version = r.Uvarint()
	d.Epoch.ConfVersion = r.Uvarint()
	d.NextReplica = ReplicaID(r.Uvarint())
	n := r.Uvarint()
	if n > maxReplicas {
		r.Fail("a descriptor with %d replicas", n)
		return d
	}
	d.Replicas = slices.Grow(d.Replicas, int(n))
	var last ReplicaID
	for range n {
		m := Replica{ID: ReplicaID(r.Uvarint()), Node: NodeID(r.Uvarint()), Role: Role(r.Byte())}
		if r.Err() == nil && (m.ID <= last || m.Role < Voter || m.Role > Outgoing) {
			r.Fail("replica %d with role %d after replica %d", m.ID, m.Role, last)
			return d
		}
		last = m.ID
		d.Replicas = append(d.Replicas, m)
	}
	if r.Err() == nil && (!d.Span.Valid() || d.NextReplica <= last) {
		r.Fail("descriptor of shard %d: span or next replica ID out of order", d.ID)
	}
	return d
}

// WasRecovered reports whether the shard, or one that it was split from or has absorbed, was ever recovered after a lost majority.
// A merge passes on only the ConfVersion of the absorbed shard.
func (d *Descriptor) WasRecovered() bool {
	return ReplicaID(0).RecoveredBefore(d.NextReplica) || d.Epoch.ConfVersion >= RecoveryJump
}
