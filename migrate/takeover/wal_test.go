package takeover

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// message encodes integers as the fields 1, 2, and so on, and data as the next one.
func message(data []byte, numbers ...uint64) (b []byte) {
	for i, n := range numbers {
		b = protowire.AppendVarint(protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType), n)
	}
	return protowire.AppendBytes(protowire.AppendTag(b, protowire.Number(len(numbers)+1), protowire.BytesType), data)
}

type entry struct {
	index uint64
	write bool
}

func appendRecord(file []byte, checksum *uint32, kind uint64, data []byte) []byte {
	*checksum = crc32.Update(*checksum, castagnoli, data)
	record := message(data, kind, uint64(*checksum))
	padding := -len(record) & 7
	file = binary.LittleEndian.AppendUint64(file, uint64(len(record))|uint64(0x80|padding)<<56)
	return slices.Concat(file, record, make([]byte, padding))
}

func logOf(entries ...entry) (file []byte) {
	var checksum uint32
	for _, e := range entries {
		q := &etcdpb.InternalRaftRequest{Header: &etcdpb.RequestHeader{ID: 1}}
		if e.write {
			q.Put = &etcdpb.PutRequest{Key: []byte("k")}
		}
		request, _ := proto.Marshal(q)
		file = appendRecord(file, &checksum, entryRecord, message(request, 0, 1, e.index))
	}
	return append(file, make([]byte, 64)...)
}

func TestLastWrite(t *testing.T) {
	for _, c := range []struct {
		entries []entry
		want    uint64
	}{
		{[]entry{{4, true}, {5, true}, {6, false}}, 0},
		{[]entry{{6, true}, {7, true}, {8, false}}, 7},
		{[]entry{{6, true}, {7, true}, {8, true}, {7, false}}, 6},
	} {
		w := &wal{applied: 5}
		if err := w.parseLog(bytes.NewReader(logOf(c.entries...))); err != nil || lastIndex(w.requests) != c.want {
			t.Errorf("%v: got %d, %v", c.entries, lastIndex(w.requests), err)
		}
	}
}

func TestADamagedLogIsRefused(t *testing.T) {
	whole := logOf(entry{6, true})
	for _, file := range [][]byte{whole[:20], bytes.Replace(whole, []byte("k"), []byte("l"), 1)} {
		if err := new(wal).parseLog(bytes.NewReader(file)); err == nil {
			t.Errorf("%x is accepted", file)
		}
	}
}

func FuzzParseLog(f *testing.F) {
	f.Add(logOf(entry{6, true}, entry{7, false}))
	f.Fuzz(func(t *testing.T, file []byte) {
		w := new(wal)
		if _ = w.parseLog(bytes.NewReader(file)); len(before(w.requests, w.last)) < len(w.requests)-1 {
			t.Errorf("the writes are %v", w.requests)
		}
	})
}
