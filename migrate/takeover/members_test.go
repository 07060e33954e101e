package takeover

import (
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"testing"

	"go.etcd.io/bbolt"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/etcd/datadir"
)

func snapshotFile() []byte {
	snapshot := message([]byte(`{"Root":{"Children":{"1":{"Children":{"k":{}}},"0":{"Children":{
		"removed_members":{"Children":{"9":{}}},
		"members":{"Children":{"a":{"Children":{"raftAttributes":{"Value":"{\"peerURLs\":[\"a\"]}"}}}}}}}}}}`))
	return message(snapshot, uint64(crc32.Checksum(snapshot, castagnoli)))
}

func TestTheMembersAreThoseOfTheV2Store(t *testing.T) {
	t.Chdir(t.TempDir())
	err := errors.Join(os.WriteFile("1-5.snap", snapshotFile(), 0o600),
		os.WriteFile("1-7.snap", snapshotFile()[:40], 0o600))
	s, readErr := readV2Store(".")
	if err != nil || readErr != nil || s.index != 5 || !s.hasKeys(&wal{}) {
		t.Fatal(s, err, readErr)
	}
	w := &wal{last: 4}
	change := func(kind, id uint64, url string) {
		member := fmt.Appendf(nil, `{"id":%d,"peerURLs":[%q],"isLearner":%t,"isPromote":%t}`,
			id, url, kind == addLearner, kind == addVoter && url == "")
		w.noteEntry(logEntry{w.last + 1, message(member, 0, kind, id)}, true)
	}
	change(addVoter, 1, "before the snapshot")
	change(addLearner, 2, "b")
	change(addLearner, 3, "a learner too many")
	change(addVoter, 2, "")
	change(addVoter, 4, "b")
	change(addVoter, 9, "removed")
	change(updateMember, 10, "moved")
	change(updateMember, 2, "moved")
	change(addVoter, 5, "e")
	change(removeMember, 5, "")
	change(addLearner, 6, "e")
	w.committed = w.last
	change(removeMember, 2, "")
	if ok := s.replay(w, nil); !ok || fmt.Sprint(s.members) != "[{10 [moved] false} {2 [b] false} {6 [e] true}]" {
		t.Errorf("got %v, %v", s.members, ok)
	}
	w.noteEntry(logEntry{index: w.last + 2}, false)
	if s.replay(w, nil) {
		t.Error("a log with a gap is trusted")
	}
}

func TestTheDatabaseListsTheMembersOnlySinceItHasAVersion(t *testing.T) {
	var checksum uint32
	log := appendRecord(nil, &checksum, metadataRecord, message(nil, 1, 7))
	added := message([]byte(`{"id":1,"peerURLs":["http://log:1"]}`), 0, addVoter, 1)
	log = appendRecord(log, &checksum, entryRecord, message(added, 1, 1, 1))
	log = appendRecord(log, &checksum, stateRecord, message(nil, 1, 1, 1))
	for metaKey, want := range map[string]string{"other": "[http://log:1] 0", "storageVersion": "[http://db:1] 1"} {
		f := openFiles(t, log, metaKey, false)
		if err := f.Check(t.Context()); err != nil || fmt.Sprint(f.OwnURLs(), f.LastWrite) != want {
			t.Errorf("with %s: got %+v, %v", metaKey, f, err)
		}
		f.Close()
	}
}

func FuzzParseV2Store(f *testing.F) {
	f.Add(snapshotFile(), message([]byte(`{"isPromote":true}`), 0, addVoter, 10))
	f.Fuzz(func(t *testing.T, file, change []byte) {
		s, _ := parseV2Store(file)
		most := len(s.members) + 1
		if s.apply(change, nil); len(s.members) > most {
			t.Errorf("the members are %v", s.members)
		}
	})
}

// openFiles opens a log beside a database of two members, without keys.
func openFiles(t *testing.T, log []byte, metaKey string, alone bool) *Files {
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
		return errors.Join(tx.Bucket([]byte("meta")).Put([]byte(metaKey), []byte("3.6.0")),
			tx.Bucket([]byte("members")).Put([]byte("2"), []byte(`{"id":2,"peerURLs":["http://db:2"]}`)),
			tx.Bucket([]byte("members")).Put([]byte("1"), []byte(`{"id":1,"peerURLs":["http://db:1"]}`)))
	})
	err = errors.Join(err, db.Close())
	f, openErr := Open(t.Context(), Config{Dir: dir, Alone: alone, Log: slog.New(slog.DiscardHandler)})
	if err != nil || openErr != nil {
		t.Fatal(err, openErr)
	}
	return f
}

func TestASurvivorDropsOnlyWhatWasNotCommitted(t *testing.T) {
	put, _ := proto.Marshal(&etcdpb.InternalRaftRequest{Header: &etcdpb.RequestHeader{ID: 1},
		Put: &etcdpb.PutRequest{Key: []byte("k")}})
	for _, c := range []struct {
		alone                bool
		committed, lastWrite uint64
	}{{false, 0, 1}, {true, 0, 0}, {true, 1, 1}} {
		var checksum uint32
		log := appendRecord(nil, &checksum, metadataRecord, message(nil, 1, 7))
		log = appendRecord(log, &checksum, entryRecord, message(put, 0, 1, 1))
		log = appendRecord(log, &checksum, stateRecord, message(nil, 1, 1, c.committed))
		f := openFiles(t, log, "storageVersion", c.alone)
		if err := f.Check(t.Context()); err != nil || f.LastWrite != c.lastWrite {
			t.Errorf("%+v: got %d, %v", c, f.LastWrite, err)
		}
		f.Close()
	}
}
