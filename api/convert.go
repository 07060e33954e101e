package api

import (
	"fmt"
	"slices"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// FromEpoch returns the message for an epoch.
func FromEpoch(e shard.Epoch) *kiloraftpb.Epoch {
	return &kiloraftpb.Epoch{Version: e.Version, ConfVersion: e.ConfVersion}
}

// ToEpoch returns the epoch in m, or the zero epoch if m is nil.
func ToEpoch(m *kiloraftpb.Epoch) shard.Epoch {
	return shard.Epoch{Version: m.GetVersion(), ConfVersion: m.GetConfVersion()}
}

// FromReplica returns the message for a replica.
func FromReplica(r shard.Replica) *kiloraftpb.Replica {
	return &kiloraftpb.Replica{Id: uint64(r.ID), Node: uint64(r.Node), Role: uint32(r.Role)}
}

// FromDescriptor returns the message for a descriptor. It shares d's slices.
func FromDescriptor(d *shard.Descriptor) *kiloraftpb.Descriptor {
	m := &kiloraftpb.Descriptor{
		Id:          uint64(d.ID),
		Start:       d.Span.Start,
		End:         d.Span.End,
		Epoch:       FromEpoch(d.Epoch),
		NextReplica: uint64(d.NextReplica),
		Mergeable:   d.Mergeable,
	}
	if merge := d.Merge; merge.Phase != shard.NoMerge {
		m.Merge = &kiloraftpb.Merge{Phase: uint32(merge.Phase), Left: uint64(merge.ID.Left), LeftConfVersion: merge.ID.ConfVersion,
			Right: uint64(merge.Right), RightEpoch: FromEpoch(merge.RightEpoch)}
	}
	m.Replicas = slices.Grow(m.Replicas, len(d.Replicas))
	for _, r := range d.Replicas {
		m.Replicas = append(m.Replicas, FromReplica(r))
	}
	return m
}

// ToDescriptor returns the descriptor in m, or an error that wraps shard.ErrMalformed. The
// result shares no memory with m.
func ToDescriptor(m *kiloraftpb.Descriptor) (shard.Descriptor, error) {
	if m == nil {
		return shard.Descriptor{}, fmt.Errorf("%w: no descriptor", shard.ErrMalformed)
	}
	d := shard.Descriptor{
		ID:          shard.ID(m.GetId()),
		Span:        shard.Span{Start: m.GetStart(), End: m.GetEnd()},
		Epoch:       ToEpoch(m.GetEpoch()),
		NextReplica: shard.ReplicaID(m.GetNextReplica()),
		Mergeable:   m.GetMergeable(),
	}
	if merge := m.GetMerge(); merge != nil {
		if merge.Phase > uint32(shard.MergeFrozen) {
			return shard.Descriptor{}, fmt.Errorf("%w: shard %d in phase %d of a merge", shard.ErrMalformed, d.ID, merge.Phase)
		}
		d.Merge = shard.Merge{Phase: shard.MergePhase(merge.Phase), ID: shard.MergeID{Left: shard.ID(merge.Left), ConfVersion: merge.LeftConfVersion},
			Right: shard.ID(merge.Right), RightEpoch: ToEpoch(merge.RightEpoch)}
	}
	d.Replicas = make([]shard.Replica, 0, len(m.GetReplicas()))
	for _, r := range m.GetReplicas() {
		if r.GetRole() > uint32(shard.Outgoing) {
			return shard.Descriptor{}, fmt.Errorf("%w: replica %d with role %d", shard.ErrMalformed, r.GetId(), r.GetRole())
		}
		d.Replicas = append(d.Replicas, shard.Replica{ID: shard.ReplicaID(r.GetId()), Node: shard.NodeID(r.GetNode()), Role: shard.Role(r.GetRole())})
	}
	switch {
	case d.ID == 0:
		return shard.Descriptor{}, fmt.Errorf("%w: a descriptor of shard 0", shard.ErrMalformed)
	case d.Epoch.Version == 0 || d.Epoch.ConfVersion == 0:
		return shard.Descriptor{}, fmt.Errorf("%w: a descriptor of shard %d at epoch %v; both versions start at 1", shard.ErrMalformed, d.ID, d.Epoch)
	}
	for _, r := range d.Replicas {
		if r.Node == 0 {
			return shard.Descriptor{}, fmt.Errorf("%w: replica %d of shard %d on node 0", shard.ErrMalformed, r.ID, d.ID)
		}
	}
	// The decoder of package shard checks the rest.
	return shard.DecodeReplicatedDescriptor(shard.AppendReplicatedDescriptor(make([]byte, 0, 128), &d))
}

// ToClusterID returns the cluster ID in b, or an error that wraps shard.ErrMalformed.
func ToClusterID(b []byte) (shard.ClusterID, error) {
	var id shard.ClusterID
	if len(b) != len(id) {
		return id, fmt.Errorf("%w: a cluster ID of %d bytes", shard.ErrMalformed, len(b))
	}
	copy(id[:], b)
	if id.IsZero() {
		return id, fmt.Errorf("%w: a cluster ID of zeros", shard.ErrMalformed)
	}
	return id, nil
}

// FromPart converts a part of a transaction, which a replica has held for some time.
func FromPart(p *shard.Part, age time.Duration) *kiloraftpb.HeldPart {
	return &kiloraftpb.HeldPart{Attempt: p.Attempt().String(), AgeSeconds: age.Seconds(), Anchor: p.Prepare.Transaction.Anchor}
}

// LeaderReplica returns the report of the replica that leads a shard, or nil if there is none.
func LeaderReplica(s *kiloraftpb.ShardInfo) *kiloraftpb.ReplicaInfo {
	for _, r := range s.GetReplicas() {
		if r.GetLeading() && r.GetNode() == s.GetLeaderNode() {
			return r
		}
	}
	return nil
}

// SnapshotBytes returns the disk space that a snapshot of a leader's shard takes. Below cluster version 15 the leader
// does not report it. Its newest values stand in for it then, as far as the store of its node is that large.
func SnapshotBytes(leader *kiloraftpb.ReplicaInfo, node *kiloraftpb.NodeInfo) uint64 {
	if size := leader.GetSnapshotSize(); size != nil {
		return size.GetBytes()
	}
	return min(leader.GetBytes(), node.GetBytes())
}
