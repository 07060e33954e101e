package join

import (
	"errors"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
	"github.com/kiloraft/kiloraft/storage"
)

// ErrNoIdentity: the store is empty. Its node has yet to found or join a cluster.
var ErrNoIdentity = errors.New("the store has no identity yet")

// FirstNode is the ID of the node that founds a cluster.
const FirstNode shard.NodeID = 1

// Bootstrap makes an empty store the first node of a new cluster. One synced batch contains the
// identity, the meta shard with its records, and user shards with one voter each. If they are fewer than
// o.Shards, placement splits them when other nodes have replicas. A crash leaves either nothing or a
// whole cluster. done is called once the batch is durable.
func Bootstrap(e *storage.Engine, environment env.Env, advertise string, o InitOptions, done func(storage.Identity)) error {
	descriptors, err := catalog.FoundingDescriptors(FirstNode, o.Shards)
	if err != nil {
		return err
	}
	records, err := o.records(len(descriptors) - 1)
	if err != nil {
		return err
	}
	cluster := clusterid.New(environment.Uint64(), environment.Uint64(), o.Version >= clusterversion.V15)
	id := storage.Identity{Cluster: cluster, Node: FirstNode, Incarnation: 1}
	b := e.NewBatch()
	b.PutIdentity(id)
	revisions := revision.InitialRecord()
	if o.Standby {
		revisions.Role = standbykeeper.FirstRole
	}
	for i := range descriptors {
		d := &descriptors[i]
		state := storage.ReplicaState{LastRevision: shard.InitialRevision, Descriptor: *d}
		if d.ID != shard.MetaID {
			state.Role = revisions.Role
		}
		b.PutInitialReplica(d.Replicas[0].ID, &state)
	}
	// The record has incarnation 0: the node registers itself later, like any other.
	first := router.NodeRecord{ID: FirstNode, Address: advertise}
	for _, r := range append(catalog.BootstrapRecords(first, descriptors), records...) {
		b.PutUnversioned(r.Key, r.Value)
	}
	if o.voters > 0 {
		b.PutFounding()
	}
	b.PutUnversioned(revision.RecordKey(), revisions.Encode())
	return e.CommitSync(b, 0, func() { done(id) })
}

// adopt gives an empty store the node ID that an existing cluster allocated, and the
// addresses of the cluster's nodes. done is called once both are durable.
func adopt(e *storage.Engine, m *Membership, done func(storage.Identity)) error {
	id := storage.Identity{Cluster: m.Cluster, Node: m.Node, Incarnation: 1}
	b := e.NewBatch()
	b.PutIdentity(id)
	if m.Founding {
		b.PutFounding()
	}
	for n, address := range m.Nodes { //order-free: each address is a record of its own
		b.PutAddress(n, address)
	}
	return e.CommitSync(b, 0, func() { done(id) })
}

// Resume begins the next incarnation of a store, or returns ErrNoIdentity. done is called
// once the incarnation is durable. Before that no connection may name it, because a crash
// could take it back.
func Resume(e *storage.Engine, done func(storage.Identity)) error {
	id, ok, err := e.Identity()
	if err != nil {
		return err
	}
	if !ok {
		return ErrNoIdentity
	}
	id.Incarnation++
	b := e.NewBatch()
	b.PutIdentity(id)
	if err := e.StageStart(b, id.Incarnation); err != nil {
		b.Close()
		return err
	}
	return e.CommitSync(b, 0, func() { done(id) })
}
