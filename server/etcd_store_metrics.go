package server

// Runbooks and dashboards beyond etcd's mixin read its metrics of the log and the keys. Here they are sums over the
// node's replicas. A value that the node does not know is left out.

import (
	"errors"
	"sync"

	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/replica/revision"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// A replica with few keys has no index of counts. A scrape counts it if it was written since its last count.
const countedReplicasMax = 256

// storeMetrics is safe for concurrent use.
type storeMetrics struct {
	store  *replica.Store
	engine *storage.Engine

	mu        sync.Mutex
	committed uint64
	commits   map[shard.ID]uint64 // the index of each replica at the last scrape
}

func (m *storeMetrics) collect(out scrape) {
	committed, applied := m.logIndexes()
	out.gauge("etcd_server_proposals_committed_total", nil, float64(committed),
		"Number of committed raft log entries, summed over this node's replicas.")
	out.gauge("etcd_server_proposals_applied_total", nil, float64(applied),
		"Number of applied raft log entries, summed over this node's replicas.")
	if newest := m.store.NewestRevision(); newest > 0 {
		out.gauge("etcd_debugging_mvcc_current_revision", nil, float64(newest), "Latest revision known to this node.")
	}
	if m.engine.DiskStall() > 0 { // the others may read the disk
		return
	}
	if keys, known := m.keys(); known {
		out.gauge("etcd_debugging_mvcc_keys_total", nil, float64(keys), "Number of live keys in this node's replicas.")
	}
	if compacted, known := m.compacted(); known {
		out.gauge("etcd_debugging_mvcc_compact_revision", nil, float64(compacted),
			"Revision up to which history has been compacted.")
	}
}

// logIndexes adds up what each replica has committed since the last scrape. A sum of the indexes would jump when a
// replica comes or goes, and so would its rate.
func (m *storeMetrics) logIndexes() (committed, applied uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	commits, backlog := map[shard.ID]uint64{}, uint64(0)
	for _, r := range m.store.Replicas() {
		status := r.Group().Status()
		before := m.commits[status.Shard]
		if before == 0 && m.commits != nil {
			before = status.Applied
		}
		commits[status.Shard] = status.Commit
		m.committed += status.Commit - min(before, status.Commit)
		backlog += status.Commit - min(status.Applied, status.Commit)
	}
	m.commits = commits
	return m.committed, m.committed - min(backlog, m.committed)
}

func (m *storeMetrics) keys() (sum uint64, known bool) {
	counted := 0
	for _, r := range m.store.Replicas() {
		keys, exact := r.KnownKeys()
		if !exact && counted < countedReplicasMax {
			counted++
			keys, exact = r.CountKeys()
		}
		if !exact {
			return 0, false
		}
		sum += keys
	}
	return sum, true
}

// compacted reads the node's own replica of the meta shard, so a scrape depends on no other node.
func (m *storeMetrics) compacted() (_ shard.Revision, known bool) {
	v := m.engine.NewView()
	value, _, found, err := v.Get(revision.RecordKey(), shard.MaxRevision)
	record, malformed := revision.DecodeRecord(value)
	return record.Compacted, errors.Join(err, malformed, v.Close()) == nil && found
}
