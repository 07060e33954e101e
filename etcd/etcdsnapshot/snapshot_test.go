package etcdsnapshot

// Package test/etcd/migration checks the format against etcd itself.

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func testKey(i int) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{Key: fmt.Append(nil, i), Value: make([]byte, 1000), CreateRevision: 2, ModRevision: int64(2 + i%7), Version: 3, Lease: int64(i % 3)}
}

var testAuth = Auth{Enabled: true, Revision: 300,
	Users: []*authpb.User{{Name: []byte("alice"), Password: []byte("a hash"), Roles: []string{"app"}}},
	Roles: []*authpb.Role{{Name: []byte("app"), KeyPermission: []*authpb.Permission{{PermType: authpb.Permission_WRITE, Key: []byte("a"), RangeEnd: []byte{0}}}}}}

// build returns a database at revision 100. Keys name the leases 1 and 2, of which only 1 is added.
func build(t testing.TB, keys int, checkSpace func(int) error) ([]byte, error) {
	dir := t.TempDir()
	w, err := NewWriter(dir, checkSpace)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	if names := must(os.ReadDir(dir)); len(names) > 0 {
		t.Errorf("a crash would leave %v", names)
	}
	w.SetAuth(testAuth)
	err = w.AddLease(1, 30)
	for i := 0; i < keys && err == nil; i++ {
		err = w.AddKey(testKey(i))
	}
	if err != nil {
		return nil, err
	}
	return finish(t, w, 100)
}

// finish returns the database.
func finish(t testing.TB, w *Writer, revision int64) ([]byte, error) {
	size, err := w.Finish(t.Context(), revision)
	if err != nil {
		return nil, err
	}
	var database bytes.Buffer
	if err = w.WriteDatabase(t.Context(), &database); err == nil && int64(database.Len()) != size {
		t.Errorf("%d bytes were announced, and %d written", size, database.Len())
	}
	return database.Bytes(), err
}

func anySpace(int) error { return nil }

func withChecksum(database []byte) []byte {
	sum := sha256.Sum256(database)
	return slices.Concat(database, sum[:])
}

func read(t *testing.T, file []byte) (*Reader, map[string]*mvccpb.KeyValue, error) {
	path := filepath.Join(t.TempDir(), "db")
	must(0, os.WriteFile(path, file, 0o600))
	r, err := Open(t.Context(), path, Options{Warn: func(text string) { t.Error(text) }})
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	a, err := r.Auth()
	if err != nil {
		return nil, nil, err
	}
	if !a.Enabled || a.Revision != testAuth.Revision || len(a.Users) != 1 || len(a.Roles) != 1 || !proto.Equal(a.Users[0], testAuth.Users[0]) || !proto.Equal(a.Roles[0], testAuth.Roles[0]) {
		t.Errorf("users and roles: %v", a)
	}
	keys := map[string]*mvccpb.KeyValue{}
	var last []byte
	return r, keys, r.Keys(t.Context(), func(kv *mvccpb.KeyValue) error {
		if bytes.Compare(kv.Key, last) <= 0 {
			t.Errorf("%.20q follows %.20q", kv.Key, last)
		}
		keys[string(kv.Key)], last = kv, kv.Key
		return nil
	})
}

func TestRoundTrip(t *testing.T) {
	const count = 20_000 // several runs
	announced := 0
	database := must(build(t, count, func(bytes int) error { announced += bytes; return nil }))
	if announced < count*1000 || announced > len(database) || len(database) > count*1150 {
		t.Errorf("%d bytes of the disk were taken for a database of %d", announced, len(database))
	}
	r, keys, err := read(t, withChecksum(database))
	if err != nil || r.Revision != 100 || len(keys) != count || !maps.Equal(r.Leases, map[int64]int64{1: 30, 2: endedLeaseTTL}) {
		t.Fatalf("%+v, %d keys, %v", r, len(keys), err)
	}
	if age := time.Since(r.Saved); age < 0 || age > time.Hour {
		t.Errorf("saved at %v", r.Saved)
	}
	for i := range count {
		if got := keys[fmt.Sprint(i)]; !proto.Equal(got, testKey(i)) {
			t.Fatalf("key %d: %v", i, got)
		}
	}
}

func TestTheLastWriteCounts(t *testing.T) {
	w := must(NewWriter(t.TempDir(), nil))
	defer w.Close()
	w.SetAuth(testAuth)
	long := string(make([]byte, 70_000))
	for _, kv := range []struct {
		key      string
		revision int64
	}{{"changed", 9}, {"changed", 3}, {"deleted", 3}, {"again", 3}, {"again", 7}, {long + "a", 4}, {long + "b", 4}} {
		must(0, w.AddKey(&mvccpb.KeyValue{Key: []byte(kv.key), CreateRevision: 2, ModRevision: kv.revision, Lease: 5}))
	}
	for _, key := range []string{"deleted", "again", long + "a"} {
		must(0, w.AddDelete([]byte(key), 6))
	}
	must(0, w.AddLease(5, 60))
	r, keys, err := read(t, withChecksum(must(finish(t, w, 9))))
	if err != nil || len(keys) != 3 || keys["changed"].ModRevision != 9 || keys["again"].ModRevision != 7 || keys[long+"b"] == nil || r.Leases[5] != 60 {
		t.Errorf("%d keys, %v, %v", len(keys), r, err)
	}
}

func TestNoSpace(t *testing.T) {
	full := errors.New("full")
	for refused := range 2 { // the two spools
		calls := 0
		_, err := build(t, 10, func(int) error {
			if calls++; calls == refused+1 {
				return full
			}
			return nil
		})
		if err != full {
			t.Errorf("write %d: %v", refused, err)
		}
	}
}

func TestDamagedFiles(t *testing.T) {
	database := must(build(t, 100, anySpace))
	flipped := withChecksum(database)
	flipped[len(flipped)/2] ^= 1
	const page = pageBytes
	for name, file := range map[string][]byte{
		"empty":                  nil,
		"no checksum":            database,
		"cut off":                database[:4*page+sha256.Size],
		"flipped bit":            flipped,
		"not bbolt":              withChecksum(make([]byte, 8*page)),
		"cut off before the sum": withChecksum(database[:4*page]),
		"garbage before the sum": withChecksum(slices.Concat(database[:2*page], bytes.Repeat([]byte{0xfe}, len(database)))),
		"other buckets":          withChecksum(bytes.ReplaceAll(database, []byte(leaseBucket), []byte("least"))),
		"revisions out of order": withChecksum(bytes.ReplaceAll(database, appendRevision(nil, 3, 1), appendRevision(nil, 3, 9))),
		"a malformed user":       withChecksum(bytes.ReplaceAll(database, []byte("\x06a hash"), []byte("\x7fa hash"))),
		"a user with two names":  withChecksum(bytes.ReplaceAll(database, []byte("\x05alice"), []byte("\x05alize"))),
		"lease without a TTL":    withChecksum(bytes.ReplaceAll(database, encodeLease(1, 30), encodeLease(1, 0))),
	} {
		if _, _, err := read(t, file); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzDecoders(f *testing.F) {
	f.Add(encodeLease(1, 2))
	f.Add(appendRevision(nil, 1, 2))
	f.Fuzz(func(t *testing.T, b []byte) {
		if revision, _, err := decodeRevision(b); err == nil && revision < 0 {
			t.Error("a negative revision")
		}
		if _, ttl, err := decodeLease(b); err == nil && ttl <= 0 {
			t.Error("no time to live")
		}
	})
}
