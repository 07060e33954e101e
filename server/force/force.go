package force

import (
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/clusterid"
	"github.com/kiloraft/kiloraft/storage"
)

// Steps returns the steps that make the store the only member of a new cluster, at an address. The caller has checked
// Refusal, and runs them in order. The store's next sync makes them durable.
func (s *Survivor) Steps(address string) []func() error {
	return []func() error{
		s.leaveCluster,
		func() error { return offline.CommitLogs(s.engine) },
		s.recoverShards,
		func() error { return s.rewriteRecords(address) },
	}
}

func (s *Survivor) leaveCluster() error {
	b, id := s.engine.NewBatch(), s.Identity
	id.Cluster = clusterid.Fork(id.Cluster, s.env.Uint64())
	b.PutIdentity(id)
	for other := range s.Addresses {
		b.PutAddress(other, storage.NodeAddress{})
	}
	return s.engine.Commit(b)
}

func (s *Survivor) recoverShards() (err error) {
	if s.shards, err = offline.PlanRecovery(s.engine, s.env, nil); err != nil {
		return err
	}
	return offline.Recover(s.engine, s.shards, func() {})
}

// rewriteRecords also replaces the directory, which may know of splits and merges that this store has missed.
func (s *Survivor) rewriteRecords(address string) error {
	var descriptors []shard.Descriptor
	for _, p := range s.shards {
		descriptors = append(descriptors, p.After)
	}
	obsolete, records := catalog.SoleMemberRecords(catalog.Member{ID: s.Identity.Node, Token: s.env.Uint64() | 1,
		Address: address, Started: true, Name: s.flags.Name, PeerURLs: s.flags.PeerURLs, ClientURLs: s.flags.ClientURLs,
	}, descriptors)
	b := s.engine.NewBatch()
	b.DeleteFounding()
	for _, span := range obsolete {
		b.DeleteSpan(span)
	}
	for _, r := range records {
		b.PutUnversioned(r.Key, r.Value)
	}
	return s.engine.Commit(b)
}
