package takeover

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
)

var errAccepted = status.Error(codes.PermissionDenied, "the import has turned to its target")

// refusingTarget ends an import that has accepted its source.
type refusingTarget struct{ grpc.ClientConnInterface }

func (refusingTarget) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return errAccepted
}

func TestAnImportComparesAMemberWithItsLog(t *testing.T) {
	header := &etcdpb.RequestHeader{ID: 1}
	put, _ := proto.Marshal(&etcdpb.InternalRaftRequest{Header: header, Put: &etcdpb.PutRequest{Key: []byte("k")}})
	miss, _ := proto.Marshal(&etcdpb.InternalRaftRequest{Header: header,
		DeleteRange: &etcdpb.DeleteRangeRequest{Key: []byte("k")}})
	logWith := func(request []byte) []byte {
		var checksum uint32
		log := appendRecord(nil, &checksum, metadataRecord, message(nil, 1, 7))
		return appendRecord(log, &checksum, entryRecord, message(request, 0, 1, 1))
	}
	clean, ahead, v2 := logWith(miss), logWith(put), logWith(v2Request("PUT", "/1/k"))
	f := openFiles(t, clean, "storageVersion", false)
	f.Close()
	oneOfTwo := etcdimport.Snapshot{Path: string(f.dir), ReadLog: ReadLog}
	_, err := etcdimport.FromSnapshot(t.Context(), etcdimport.Config{}, oneOfTwo)
	if !errors.Is(err, etcdimport.ErrBehindLog) {
		t.Errorf("one of two members: %v", err)
	}
	db, err := bbolt.Open(f.dir.Database(), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error { // leaves one member
		members := tx.Bucket([]byte("members"))
		last, _ := members.Cursor().Last()
		return members.Delete(last)
	})
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		log   []byte
		flags []string
		want  error
	}{
		"stopped cleanly":  {clean, nil, errAccepted},
		"crashed":          {ahead, []string{"hash"}, etcdimport.ErrBehindLog},
		"torn":             {clean[:len(clean)-4], nil, etcdimport.ErrBehindLog},
		"loss accepted":    {ahead, []string{"wal"}, errAccepted},
		"no log":           {nil, nil, etcdimport.ErrNoLog},
		"no log, accepted": {nil, []string{"hash"}, errAccepted},
		"v2":               {v2, []string{"wal"}, etcdimport.ErrV2Keys},
		"v2, accepted":     {v2, []string{"v2"}, errAccepted},
	} {
		if err := os.WriteFile(f.dir.WAL()+"/0-0.wal", c.log, 0o600); err != nil {
			t.Fatal(err)
		}
		cfg := etcdimport.Config{SkipV2Keys: slices.Contains(c.flags, "v2"), Warn: func(string) {},
			Target: bulkload.Target{Admin: pb.NewAdminClient(refusingTarget{}),
				Cluster: pb.NewClusterClient(refusingTarget{})}}
		_, err := etcdimport.FromSnapshot(t.Context(), cfg, etcdimport.Snapshot{Path: string(f.dir), ReadLog: ReadLog,
			SkipHashCheck: slices.Contains(c.flags, "hash"), SkipWAL: slices.Contains(c.flags, "wal")})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
