package etcdapi

import (
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/client"
)

// toKeyValue returns etcd's form of kv. Both share their slices.
func toKeyValue(kv client.KeyValue) *mvccpb.KeyValue {
	out := new(mvccpb.KeyValue)
	setKeyValue(out, &kv)
	return out
}

// toKeyValues is toKeyValue for many rows, with two allocations for all.
func toKeyValues(rows []client.KeyValue) []*mvccpb.KeyValue {
	messages, out := make([]mvccpb.KeyValue, len(rows)), make([]*mvccpb.KeyValue, len(rows))
	for i := range rows {
		out[i] = &messages[i]
		setKeyValue(out[i], &rows[i])
	}
	return out
}

func setKeyValue(out *mvccpb.KeyValue, kv *client.KeyValue) {
	out.Key, out.Value, out.Lease = kv.Key, kv.Value, int64(kv.Lease)
	out.CreateRevision, out.ModRevision, out.Version = int64(kv.CreateRevision), int64(kv.Revision), int64(kv.Version)
}
