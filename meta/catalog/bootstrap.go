package catalog

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// NewClusterShardsMax bounds the user shards that a new cluster may be asked for.
const NewClusterShardsMax = 1 << 16

// A new cluster that was asked for more than DirectShardsMax user shards begins with FoundingShards of them.
// They are replicated first, by snapshots, and then split into as many as it was asked for, which costs far
// less than a snapshot for each (InitialShards).
const (
	DirectShardsMax = 256
	FoundingShards  = 48
)

// Record is an unversioned record of the meta shard.
type Record struct {
	Key, Value []byte
}

// InitialDescriptors returns the descriptors of a new cluster: the meta shard, which covers the
// system keyspace, and users shards that divide the first two bytes of user keys evenly. Each has
// one voter, replica 1, on node. It returns an InvalidError unless users is in [1,
// NewClusterShardsMax].
func InitialDescriptors(node shard.NodeID, users int) ([]shard.Descriptor, error) {
	if users < 1 || users > NewClusterShardsMax {
		return nil, &shard.InvalidError{Field: "initial shards", Reason: fmt.Sprintf("must be 1 to %d, not %d", NewClusterShardsMax, users)}
	}
	return descriptorsBetween(node, InitialKeys(users)), nil
}

// FoundingDescriptors returns the descriptors that a cluster begins with if it was asked for users
// shards: all of them, or FoundingShards, which start at some of InitialKeys.
func FoundingDescriptors(node shard.NodeID, users int) ([]shard.Descriptor, error) {
	if users <= DirectShardsMax || users > NewClusterShardsMax {
		return InitialDescriptors(node, users)
	}
	all := InitialKeys(users)
	keys := make([][]byte, 0, FoundingShards-1)
	for i := 1; i < FoundingShards; i++ {
		keys = append(keys, all[i*users/FoundingShards-1])
	}
	return descriptorsBetween(node, keys), nil
}

// descriptorsBetween returns the descriptors of the meta shard and of user shards that are divided at
// keys.
func descriptorsBetween(node shard.NodeID, keys [][]byte) []shard.Descriptor {
	all := shard.UserSpan()
	spans := []shard.Span{shard.SystemSpan()}
	start := all.Start
	for _, key := range append(slices.Clone(keys), all.End) {
		spans = append(spans, shard.Span{Start: start, End: key})
		start = key
	}
	ds := make([]shard.Descriptor, 0, len(spans))
	for i, span := range spans {
		ds = append(ds, shard.Descriptor{
			ID:          shard.MetaID + shard.ID(i),
			Span:        span,
			Epoch:       shard.Epoch{Version: shard.FirstVersion, ConfVersion: 1},
			Replicas:    []shard.Replica{{ID: 1, Node: node, Role: shard.Voter}},
			NextReplica: 2,
		})
	}
	return ds
}

// InitialKeys returns the full keys at which all but the first of users shards start, in order.
func InitialKeys(users int) [][]byte {
	keys := make([][]byte, 0, users-1)
	for i := 1; i < users; i++ {
		keys = append(keys, boundary(uint(i), uint(users)))
	}
	return keys
}

// boundary returns the full key at which part i of n begins. It has no zero byte at its end:
// shorter keys sort as if zeros followed.
func boundary(i, n uint) []byte {
	prefix := i * (1 << 16) / n
	b := []byte{shard.UserKeyspace, byte(prefix >> 8)}
	if low := byte(prefix); low != 0 {
		b = append(b, low)
	}
	return b
}

// BootstrapRecords returns the records that the meta shard of a new cluster starts with, in order
// of key: its first node, the counters with the last IDs in use, and the directory.
func BootstrapRecords(first router.NodeRecord, descriptors []shard.Descriptor) []Record {
	lastShard := shard.MetaID
	var records []Record
	for i := range descriptors {
		d := &descriptors[i]
		lastShard = max(lastShard, d.ID)
		e := router.DirectoryRecord{Descriptor: *d}
		for _, r := range d.Replicas {
			if r.Node == first.ID {
				e.Leader = shard.LeaderHint{Replica: r.ID, Node: r.Node}
			}
		}
		records = append(records, Record{Key: router.DirectoryKey(d.Span.Start), Value: router.AppendDirectoryRecord(nil, &e)})
	}
	return append(records,
		Record{Key: counterKey(nodeCounter), Value: encodeCounter(uint64(first.ID))},
		Record{Key: counterKey(shardCounter), Value: encodeCounter(uint64(lastShard))},
		Record{Key: router.NodeKey(first.ID), Value: router.AppendNodeRecord(nil, &first)},
	)
}

// ReplicasRecord returns the record that gives a new cluster a value of the setting PlacementReplicas, or an
// InvalidError that says what is allowed.
func ReplicasRecord(replicas int) (Record, error) {
	s, err := FindSetting(PlacementReplicas)
	if err != nil {
		return Record{}, err
	}
	v, err := s.ParseValue(strconv.Itoa(replicas))
	if err != nil {
		return Record{}, err
	}
	return Record{Key: settingKey(s.Name), Value: v.encode()}, nil
}
