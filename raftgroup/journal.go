package raftgroup

import "go.etcd.io/raft/v3/raftpb"

// appendEntries stages entries, at least one, in the round's append batch. The group's later responses wait for its sync.
func (g *Group) appendEntries(r *round, entries []raftpb.Entry) {
	// Append deletes every entry above the last one in the same batch.
	g.log.Append(r.appendBatch(), entries)
	g.appended.Store(entries[len(entries)-1].Index)
	g.markUnsynced(r)
}
