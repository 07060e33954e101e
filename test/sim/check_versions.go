package sim

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/codec"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/raftgroup"
	"github.com/kiloraft/kiloraft/replica/machine"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// The checks of cluster versions:
//
//   - No node applies or stores an operation above its binary, and no log has one above the active version.
//   - No store is raised above what the cluster was founded or finalized at.
//   - A version becomes active only after the stores of all members are raised.
//   - A node that has reported a minimum exchanges nothing with older nodes.
//   - Clients get descriptors in format 1.

// versionLog is what the meta shard's log says about cluster versions.
type versionLog struct {
	record catalog.VersionRecord // the newest
	// minimum and active are the highest that the cluster has had. It is founded before it has a record.
	minimum, active clusterversion.Version
	position        opPosition              // of the newest operation that was seen
	registeredAt    map[shard.NodeID]uint64 // step of the loop; without removed nodes
	raisedAt        map[shard.NodeID]uint64 // step at which the node's minimum last rose

	descriptors int // in errors for clients
}

func newVersionLog() versionLog {
	first, _ := catalog.DecodeVersionRecord(nil)
	return versionLog{record: first, minimum: first.Minimum, active: first.Active, registeredAt: make(map[shard.NodeID]uint64), raisedAt: make(map[shard.NodeID]uint64)}
}

// found records the version at which the cluster was founded.
func (v *versionLog) found(version clusterversion.Version) {
	v.minimum, v.active = version, version
}

// operationVersion returns the oldest version whose binary can apply a logged operation.
func operationVersion(op []byte) clusterversion.Version {
	var h machine.Header
	var c shard.Command
	if machine.DecodeOperation(op, &h, &c) != nil {
		return clusterversion.Oldest // the replica stops, which is reported
	}
	return max(h.ClusterVersion, commandVersion(c))
}

// checkOperationVersion is called before a node applies an operation.
func (ck *Checker) checkOperationVersion(n *Node, id shard.ID, op []byte) {
	switch needed := operationVersion(op); {
	case needed > n.binary:
		ck.Fail("%s, whose binary has version %d, gets an operation of cluster version %d in shard %d", n.Name, n.binary, needed, id)
	case needed > ck.versions.active:
		ck.Fail("shard %d has an operation of cluster version %d, and version %d is active", id, needed, ck.versions.active)
	}
}

// checkStoreVersions is called when a node starts.
func (ck *Checker) checkStoreVersions(n *Node) {
	if has, v := n.engine.Gate().State(), &ck.versions; (has.Minimum > v.minimum || has.Active > v.active) && !n.fromImage {
		ck.Fail("the store of %s is raised to %+v, in a cluster with minimum %d and active version %d", n.Name, has, v.minimum, v.active)
	}
	if n.binary >= ck.versions.active {
		return
	}
	replicas, err := n.engine.Replicas()
	ck.check(err)
	for _, r := range replicas {
		log, err := n.engine.OpenLog(r.Shard, r.Replica)
		if ck.check(err); err != nil {
			return
		}
		first, _ := log.FirstIndex()
		ck.check(raftgroup.WalkLog(log, first-1, func(_ uint64, op []byte) error {
			ck.checkOperationVersion(n, r.Shard, op)
			return nil
		}, func(uint64, []byte) error { return nil }))
		log.Release()
	}
}

// noteRaise is called after each step of a node.
func (ck *Checker) noteRaise(n *Node) {
	if n.engine == nil || n.ID == 0 {
		return
	}
	if minimum := n.engine.Gate().State().Minimum; minimum != n.seenMinimum {
		n.seenMinimum, ck.versions.raisedAt[n.ID] = minimum, ck.loop.Steps()
	}
}

// checkVersionWrite follows the writes of the meta shard, when the first replica has applied them.
func (ck *Checker) checkVersionWrite(position opPosition, c *shard.Command, res *raftgroup.Result) {
	v := &ck.versions
	if position.index < v.position.index || position.index == v.position.index && position.op <= v.position.op {
		return
	}
	v.position = position
	if res.Err != nil || c.Kind == shard.KindCompareAndPut && (!res.Found || c.Delete) {
		return
	}
	switch {
	case bytes.Equal(c.Key, catalog.VersionKey()):
		ck.checkVersionRecord(c.Value)
	case bytes.Equal(c.Key, catalog.PolicyKey()):
		ck.checkPolicyRecord(c.Value)
	case router.NodeSpan().Contains(c.Key):
		record, err := router.DecodeNodeRecord(c.Value)
		ck.check(err)
		if _, known := v.registeredAt[record.ID]; record.State == shard.Removed {
			delete(v.registeredAt, record.ID)
		} else if !known {
			v.registeredAt[record.ID] = ck.loop.Steps()
		}
	case router.DirectorySpan().Contains(c.Key):
		record, err := router.DecodeDirectoryRecord(c.Value)
		ck.check(err)
		ck.checkDescriptorFormat("the directory", c.Value, &record.Descriptor)
	}
}

// checkVersionRecord checks a new value of the record; nil if it was lost.
func (ck *Checker) checkVersionRecord(value []byte) {
	v := &ck.versions
	record, err := catalog.DecodeVersionRecord(value)
	ck.check(err)
	if value != nil && (record.Minimum < v.record.Minimum || record.Active < v.record.Active) {
		ck.Fail("the cluster version falls from %+v to %+v", v.record, record)
	}
	if record.Active > v.active {
		ck.checkActivation(&record)
	}
	v.record, v.minimum, v.active = record, max(v.minimum, record.Minimum), max(v.active, record.Active)
}

// checkActivation checks that the record lists every node that had registered when the last store was raised,
// and that the listed stores are raised.
func (ck *Checker) checkActivation(record *catalog.VersionRecord) {
	v := &ck.versions
	lastRaise := ck.loop.Steps()
	if len(record.Raised) > 0 {
		lastRaise = 0
	}
	for _, id := range record.Raised {
		lastRaise = max(lastRaise, v.raisedAt[id])
		if name := ck.cluster.nodeName(id); name != "" && ck.cluster.nodeNamed(name).storeMinimum() < record.Active {
			ck.Fail("cluster version %d becomes active before the store of %s is raised", record.Active, name)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(v.registeredAt)) {
		if v.registeredAt[id] < lastRaise && !slices.Contains(record.Raised, id) {
			ck.Fail("cluster version %d becomes active without a report of node %d, which is a member", record.Active, id)
		}
	}
}

// checkExchange is called for a frame between two nodes, in either direction.
func (ck *Checker) checkExchange(a, b *Node) {
	if !a.Serving() || !b.Serving() {
		return
	}
	if err := errors.Join(a.node.ClusterVersions().CheckPeer(b.engine.Gate().State()), b.node.ClusterVersions().CheckPeer(a.engine.Gate().State())); err != nil {
		ck.Fail("%s and %s exchange a frame, though one has reported a version that excludes the other: %v", a.Name, b.Name, err)
	}
}

// checkClientError checks the descriptors in an error for a client.
func (ck *Checker) checkClientError(err error) {
	var wrong *shard.WrongShardError
	if !errors.As(err, &wrong) {
		return
	}
	for i := range wrong.Descriptors {
		ck.versions.descriptors++
		ck.checkDescriptorFormat("an error", shard.AppendError(nil, err), &wrong.Descriptors[i])
	}
}

// checkDescriptorFormat checks that encoded has d as the clients of earlier releases decode it.
func (ck *Checker) checkDescriptorFormat(where string, encoded []byte, d *shard.Descriptor) {
	b := codec.AppendUvarints([]byte{1}, uint64(d.ID))
	b = codec.AppendBytes(codec.AppendBytes(b, d.Span.Start), d.Span.End)
	b = codec.AppendUvarints(b, d.Epoch.Version, d.Epoch.ConfVersion, uint64(d.NextReplica), uint64(len(d.Replicas)))
	for _, r := range d.Replicas {
		b = append(codec.AppendUvarints(b, uint64(r.ID), uint64(r.Node)), byte(r.Role))
	}
	if !bytes.Contains(encoded, codec.AppendBytes(nil, b)) {
		ck.Fail("%s has a descriptor of shard %d that earlier clients cannot decode", where, d.ID)
	}
}
