package etcdsnapshot

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

func TestAWalkSeesEachRecordOnceWhilePagesAreReused(t *testing.T) {
	const records = 3000
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	rewrite := func(valueBytes int) error {
		return db.Update(func(tx *bbolt.Tx) (err error) {
			for _, name := range []string{keyBucket, leaseBucket, metaBucket} {
				_, _ = tx.CreateBucketIfNotExists([]byte(name))
			}
			for i := int64(1); i <= records && err == nil; i++ {
				err = tx.Bucket([]byte(keyBucket)).Put(appendRevision(nil, i, 0), make([]byte, valueBytes))
			}
			return err
		})
	}
	if err := rewrite(100); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), path, Options{}); !errors.Is(err, ErrRunning) {
		t.Fatal(err)
	}
	r, err := OpenRunning(path)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	seen := 0
	err = r.db.walk(r.buckets[keyBucket], func(write record) error {
		seen++
		if revision, _, _ := decodeRevision(write.key); revision != int64(seen) {
			return fmt.Errorf("got revision %d", revision)
		}
		if seen%700 != 0 {
			return nil
		}
		return errors.Join(rewrite(seen/2), rewrite(50), rewrite(seen/3))
	})
	if err != nil || seen != records || r.Revision != records {
		t.Errorf("after %d records of %d: %v", seen, r.Revision, err)
	}
}
