package etcdsnapshot

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

func TestVotersAreMembersThatAreNoLearners(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	db := must(bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true}))
	err := db.Update(func(tx *bbolt.Tx) error {
		for _, name := range []string{keyBucket, leaseBucket, metaBucket} {
			must(tx.CreateBucket([]byte(name)))
		}
		members := must(tx.CreateBucket([]byte(memberBucket)))
		return errors.Join(
			members.Put([]byte("1"), []byte(`{"id":1,"peerURLs":["http://a:2380"],"name":"a"}`)),
			members.Put([]byte("2"), []byte(`{"id":2,"peerURLs":["http://b:2380"],"isLearner":true,"name":"b"}`)),
			members.Put([]byte("3"), []byte(`{"id":3,"peerURLs":["http://c:2380"],"name":"c"}`)))
	})
	if err = errors.Join(err, db.Close()); err == nil {
		err = os.WriteFile(path, withChecksum(must(os.ReadFile(path))), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	r := must(Open(t.Context(), path, Options{}))
	defer r.Close()
	if voters, err := r.Voters(); voters != 2 || err != nil {
		t.Errorf("%d voters, %v", voters, err)
	}
}
