package node

import (
	"bytes"

	"github.com/kiloraft/kiloraft/replica/revision"
)

// metaWritten is replica.Config.MetaWritten. So a node with a replica of the meta shard hears of a compaction as soon
// as a member of etcd does, and the oracle's node before it acknowledges one.
func (n *Node) metaWritten(key, value []byte) {
	n.policy.metaWritten(key, value)
	if bytes.Equal(key, revision.CutoffsKey()) {
		n.cutoffs.Applied(value)
	}
	if !bytes.Equal(key, revision.RecordKey()) {
		return
	}
	if record, err := revision.DecodeRecord(value); err == nil { // the oracle reports the error
		n.store.AddCompaction(record.Compacted)
	}
}
