package etcdapi

import (
	"bytes"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/client"
)

// rowsOfSize returns n rows with values of a size. Every other one has a lease.
func rowsOfSize(n, valueBytes int) (rows []client.KeyValue) {
	for i := range n {
		key, meta := []byte{byte(i)}, client.KeyMeta{CreateRevision: 3, Version: uint64(i + 1)}
		meta.Lease = client.LeaseID(i%2) << 62
		value := bytes.Repeat(key, valueBytes)
		rows = append(rows, client.KeyValue{Key: key, Value: value, Revision: 1 << 40, KeyMeta: meta})
	}
	return rows
}

func TestRangeTailIsEncodedAsProtobufDoes(t *testing.T) {
	type pages = [][]client.KeyValue
	small, large := append(rowsOfSize(2, 0), rowsOfSize(2, 300)...), rowsOfSize(101, 2048)
	for _, x := range []struct {
		name    string
		pages   pages
		left    int64
		aliased int // values
	}{
		{"nothing", nil, 0, 0},
		{"a count", nil, 1000, 0},
		{"small values", pages{small, small}, 1, 0},
		{"a small page of large values", pages{large[:3]}, 0, 0},
		{"large values", pages{large, large[:100]}, 1 << 62, 201},
		{"a last value without a lease", pages{small, large}, 0, 101},
		{"mostly large values", pages{slices.Concat(small, large, small)}, 0, 101},
		{"mostly small values", pages{append(rowsOfSize(1000, 300), large...)}, 0, 0},
	} {
		rows := slices.Concat(x.pages...)
		r := &pb.RangeResponse{Kvs: toKeyValues(rows), Count: int64(len(rows)) + x.left}
		r.More = x.left > 0 && len(rows) > 0
		var tail rangeTail
		for _, page := range x.pages {
			tail = tail.appendRows(page)
		}
		tail = tail.appendCount(r.Count, r.More)
		if want, err := proto.Marshal(r); err != nil || !bytes.Equal(slices.Concat(tail...), want) {
			t.Errorf("%s: the encoding differs: %v", x.name, err)
		}
		aliased := 0
		for _, b := range tail {
			if len(b) > 0 && slices.ContainsFunc(large, func(kv client.KeyValue) bool { return &kv.Value[0] == &b[0] }) {
				aliased++
			}
		}
		if aliased != x.aliased {
			t.Errorf("%s: %d values were not copied, want %d", x.name, aliased, x.aliased)
		}
	}
}
