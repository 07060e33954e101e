package catalog

import (
	"fmt"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// A meta shard is recovered from a replica that may have lagged. Its counters jump by more than
// the lost replicas can have allocated, so no ID is allocated twice.
const (
	recoveredNodesJump      = 1_000
	recoveredShardsJump     = 100_000
	recoveredOperationsJump = 1_000_000
	recoveredPolicyJump     = 1 << 40
	recoveredLimitsJump     = 1 << 40
)

// RecoveredCounters returns the counters' records after a recovery of the meta shard. get returns
// a record's value before it, or nil if there is none.
func RecoveredCounters(get func(key []byte) ([]byte, error)) ([]Record, error) {
	var records []Record
	for _, c := range []struct {
		name string
		jump uint64
	}{{nodeCounter, recoveredNodesJump}, {shardCounter, recoveredShardsJump}, {operationCounter, recoveredOperationsJump}} {
		key := counterKey(c.name)
		value, err := get(key)
		if err != nil {
			return nil, err
		}
		var last uint64
		if value != nil || c.name != operationCounter { // a new cluster has no counter of operations
			if last, err = decodeCounter(value); err != nil {
				return nil, err
			}
		}
		records = append(records, Record{Key: key, Value: encodeCounter(last + c.jump)})
	}
	return records, nil
}

// RecoveredPolicy returns the value of the PolicyRecord after a recovery of the meta shard: the newer of the replica's record and
// its node's copy, with a revision above all that were lost. A replica may lag behind a change that has returned, but the copy of a
// node that has answered does not. Either value is empty if there is no record, and the result is nil if both are.
func RecoveredPolicy(record, nodeCopy []byte) ([]byte, error) {
	newer, err := DecodePolicyRecord(record)
	if err != nil {
		return nil, err
	}
	copied, err := DecodePolicyRecord(nodeCopy)
	if err != nil {
		return nil, fmt.Errorf("the node's copy of %w", err)
	}
	if copied.Sequence > newer.Sequence {
		newer = copied
	}
	if newer.Sequence == 0 {
		return nil, nil
	}
	newer.Sequence += recoveredPolicyJump
	newer.Policy.Revision += recoveredPolicyJump
	if err = newer.encode(); err != nil { // the longer revision does not fit, and is less important than the recovery
		newer.Policy.Revision -= recoveredPolicyJump
		err = newer.encode()
	}
	return newer.value, err
}

// SoleMemberRecords returns what turns a recovered meta shard into that of a cluster with one member and these shards.
// The caller deletes the spans, and then writes the records.
func SoleMemberRecords(m Member, shards []shard.Descriptor) (obsolete []shard.Span, records []Record) {
	obsolete = []shard.Span{router.NodeSpan(), router.DirectorySpan(), etcdURLsSpan(), operationSpan()}
	for _, key := range [][]byte{homeKey(), pinsKey(), counterKey(initialVoters)} {
		obsolete = append(obsolete, shard.Span{Start: key, End: append(key, 0)})
	}
	for _, d := range shards {
		value := router.AppendDirectoryRecord(nil, &router.DirectoryRecord{Descriptor: d})
		records = append(records, Record{Key: router.DirectoryKey(d.Span.Start), Value: value})
	}
	node := router.AppendNodeRecord(nil, &router.NodeRecord{ID: m.ID, Address: m.Address})
	return obsolete, append(records,
		Record{Key: router.NodeKey(m.ID), Value: node}, Record{Key: RosterKey(), Value: Roster{m}.encode()})
}
