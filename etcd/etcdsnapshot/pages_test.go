package etcdsnapshot

// These tests compare both directions with bbolt.

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func openBolt(t *testing.T, content []byte, pageSize int) *bbolt.DB {
	path := filepath.Join(t.TempDir(), "db")
	must(0, os.WriteFile(path, content, 0o600))
	db := must(bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoGrowSync: true, PageSize: pageSize}))
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func checkBolt(t *testing.T, db *bbolt.DB, keys int) {
	t.Helper()
	must(0, db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		if got := tx.Bucket([]byte(keyBucket)).Stats().KeyN; got != keys {
			t.Errorf("%d keys, want %d", got, keys)
		}
		return nil
	}))
}

// etcd's next compaction deletes from the tree, so bbolt has to rebalance it, too.
func TestBoltTakesOurPages(t *testing.T) {
	cputest.Long(t)
	const fillsLeaf = 3900
	for _, c := range []struct{ keys, valueBytes int }{
		{0, 0}, {1, 0}, {2, 4 << 20}, {30_000, 0}, {500, 2100}, {500, 4096},
		{childrenMax, fillsLeaf}, {childrenMax + 1, fillsLeaf}, {childrenMax + 2, fillsLeaf}, {2*childrenMax + 1, fillsLeaf},
		{childrenMax*(childrenMax+1) + 2, fillsLeaf},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			t.Parallel()
			w := must(NewWriter(t.TempDir(), nil))
			defer w.Close()
			value := make([]byte, c.valueBytes)
			for i := range c.keys {
				must(0, w.AddKey(&mvccpb.KeyValue{Key: fmt.Append(nil, i), Value: value, CreateRevision: 2, ModRevision: int64(2 + c.keys - i)}))
			}
			database := must(finish(t, w, 1<<20))
			if most := 16*pageBytes + c.keys*(c.valueBytes+60)*11/10; len(database) > most {
				t.Errorf("%d bytes, want at most %d", len(database), most)
			}
			db := openBolt(t, database, 0)
			checkBolt(t, db, c.keys)
			for left := c.keys; left > max(c.keys-3, 0); left-- {
				must(0, db.Update(func(tx *bbolt.Tx) error {
					return tx.Bucket([]byte(keyBucket)).Delete(appendRevision(nil, int64(2+left), 0))
				}))
			}
			checkBolt(t, db, max(c.keys-3, 0))
		})
	}
}

func BenchmarkWrite(b *testing.B) {
	const keys, valueBytes = 50_000, 4096
	kv := &mvccpb.KeyValue{Value: make([]byte, valueBytes), CreateRevision: 2}
	b.SetBytes(keys * valueBytes)
	for b.Loop() {
		w := must(NewWriter(b.TempDir(), nil))
		for i := range keys {
			kv.Key, kv.ModRevision = fmt.Append(kv.Key[:0], i), 2+rand.Int64N(1<<30)
			must(0, w.AddKey(kv))
		}
		must(w.Finish(b.Context(), 1<<31))
		must(0, w.WriteDatabase(b.Context(), io.Discard))
		w.Close()
	}
}

func TestWeTakeBoltsPages(t *testing.T) {
	for _, pageSize := range []int{4096, 16384} {
		db, random := openBolt(t, nil, pageSize), rand.New(rand.NewPCG(1, 2))
		for round := range 5 { // either meta page is the newer one, and old pages stay behind
			want := map[string]map[string]string{"inline": {}, "large": {}}
			must(0, db.Update(func(tx *bbolt.Tx) error {
				for name, writes := range map[string]int{"inline": 2, "large": 1000} {
					b := must(tx.CreateBucketIfNotExists([]byte(name)))
					for range writes {
						must(0, b.Put(fmt.Append(nil, random.IntN(2*writes)), bytes.Repeat([]byte{byte(round)}, random.IntN(10*writes))))
						must(0, b.Delete(fmt.Append(nil, random.IntN(2*writes))))
					}
					must(0, b.ForEach(func(key, value []byte) error { want[name][string(key)] = string(value); return nil }))
				}
				return nil
			}))
			file := must(os.ReadFile(db.Path()))
			d := must(openDatabase(bytes.NewReader(file), int64(len(file))))
			for name, bucket := range must(d.buckets("inline", "large")) {
				last := ""
				must(0, d.walk(bucket, func(r record) error {
					if value, ok := want[name][string(r.key)]; !ok || value != string(r.value) || !bytes.HasPrefix(file[r.offset:], r.value) {
						t.Fatalf("%s: key %s", name, r.key)
					}
					last = string(r.key)
					delete(want[name], last)
					return nil
				}))
				if got := must(d.lastKey(bucket)); string(got) != last {
					t.Errorf("%s: the last key is %s, not %s", name, last, got)
				}
			}
			if len(want["inline"])+len(want["large"]) > 0 {
				t.Fatalf("keys are missing with pages of %d bytes", pageSize)
			}
		}
	}
}

func FuzzHeaders(f *testing.F) {
	f.Add(meta{pageBytes: pageBytes, root: 3, freelist: 2, pages: 4, transaction: 1}.append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		b = append(bytes.Clone(b), padding[:metaBytes]...)
		if h := decodePageHeader(b); !bytes.HasPrefix(b, h.append(nil)) {
			t.Errorf("%+v is written differently", h)
		}
		m, _ := decodeMeta(b)
		if again, valid := decodeMeta(m.append(nil)); again != m || !valid {
			t.Errorf("%+v comes back as %+v", m, again)
		}
	})
}

// The fuzzer overwrites a part of a database, so that it gets past the meta pages.
func FuzzPages(f *testing.F) {
	intact := must(build(f, 10, anySpace))
	for page := range len(intact) / pageBytes {
		f.Add(uint(page*pageBytes+8), []byte{branchPage, 0, 0xff})
		f.Add(uint(page*pageBytes+pageHeaderBytes+8), native.AppendUint64(nil, uint64(page)))
	}
	f.Fuzz(func(t *testing.T, offset uint, damage []byte) {
		database := bytes.Clone(intact)
		copy(database[offset%uint(len(database)):], damage)
		r := &Reader{}
		err := r.readSummary(bytes.NewReader(database), int64(len(database)))
		if err == nil {
			_, err = r.Auth()
		}
		if err == nil {
			err = r.Keys(t.Context(), func(*mvccpb.KeyValue) error { return nil })
		}
		if err != nil && !errors.Is(err, ErrDamaged) {
			t.Error(err)
		}
	})
}
