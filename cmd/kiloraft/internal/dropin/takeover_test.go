package dropin

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kiloraft/kiloraft/etcd/datadir"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
)

func numberField(field protowire.Number, n uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.VarintType), n)
}

func bytesField[T string | []byte](field protowire.Number, data T) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), []byte(data))
}

// etcdWithV2Put returns the directory of a lone member whose log has a put of the API v2.
func etcdWithV2Put(t *testing.T, path string) datadir.Dir {
	put := slices.Concat(bytesField(2, "PUT"), bytesField(3, path))
	metadata, entry := numberField(1, 1), slices.Concat(numberField(3, 1), bytesField(4, put))
	var log []byte
	var checksum uint32
	for i, data := range [][]byte{metadata, entry} {
		checksum = crc32.Update(checksum, crc32.MakeTable(crc32.Castagnoli), data)
		record := slices.Concat(numberField(1, uint64(i+1)), numberField(2, uint64(checksum)), bytesField(3, data))
		log = append(binary.LittleEndian.AppendUint64(log, uint64(len(record))), record...)
	}
	dir := datadir.Dir(t.TempDir())
	err := errors.Join(datadir.WriteFile(dir.WAL()+"/0-0.wal", log), datadir.WriteFile(dir.Database(), nil))
	db, openErr := bbolt.Open(dir.Database(), 0o600, nil)
	if err != nil || openErr != nil {
		t.Fatal(err, openErr)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range []string{"key", "lease", "meta", "members"} {
			_, _ = tx.CreateBucket([]byte(name))
		}
		return tx.Bucket([]byte("members")).Put([]byte("1"), []byte(`{"id":1,"peerURLs":["http://localhost:2380"]}`))
	})
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestATakeoverLeavesV2KeysBehindOnlyOnRequest(t *testing.T) {
	for _, c := range []struct {
		path             string
		flags, variables []string
		want             error
	}{
		{path: "/0/members/1/attributes"},
		{path: "/1/key", want: etcdimport.ErrV2Keys},
		{path: "/1/key", flags: []string{"--skip-v2-keys"}},
		{path: "/1/key", variables: []string{"KILORAFT_SKIP_V2_KEYS=true"}},
	} {
		f, err := Parse(append(c.flags, "--data-dir", string(etcdWithV2Put(t, c.path))), c.variables)
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Check(t.Context(), io.Discard); (err == nil) != (c.want == nil) {
			t.Errorf("%+v: the check returns %v", c, err)
		}
		n, err := f.Translate(t.Context(), discard)
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
		if err == nil {
			n.Close()
		}
	}
}
