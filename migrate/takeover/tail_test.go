package takeover

import (
	"errors"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
)

// The database is at index 10, and the log is committed up to 12. It has the keys b and d, and lease 1.
func TestWhichTailsChangeTheDatabase(t *testing.T) {
	keys := func(visit func(*mvccpb.KeyValue) error) error {
		return errors.Join(
			visit(&mvccpb.KeyValue{Key: []byte("b"), Value: []byte("v"), CreateRevision: 2, ModRevision: 2}),
			visit(&mvccpb.KeyValue{Key: []byte("d"), CreateRevision: 3, ModRevision: 5}))
	}
	writes := &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("a"), RangeEnd: []byte("x")}
	users := etcdsnapshot.Auth{Enabled: true, Users: []*authpb.User{{Name: []byte("u"), Roles: []string{"r"}}},
		Roles: []*authpb.Role{{Name: []byte("r"), KeyPermission: []*authpb.Permission{writes}}}}
	const put, nothing = `{request_put{key:"a"}}`, `delete_range{key:"c"}`
	for _, c := range []struct {
		requests           string
		applied, lastWrite uint64
	}{
		{`put{key:"a"}`, 10, 11},
		{`put{key:"z"}; put{key:"a" lease:2}; put{key:"a" ignore_value:true}`, 12, 0},
		{`put{key:"b" ignore_value:true}`, 10, 11},
		{nothing + `; put{key:"c"};` + nothing, 11, 13},
		{`delete_range{key:"c" range_end:"d"}; delete_range{key:"c" range_end:"\0"}`, 11, 12},
		{`txn{compare{key:"b" target:CREATE} success` + put + ` failure{request_range{key:"b"}}}`, 11, 0},
		{`txn{compare{key:"c" target:CREATE} success` + put + `}`, 10, 11},
		{`txn{compare{key:"c" target:VALUE} failure{request_txn{success` + put + `}}}`, 10, 11},
		{`txn{compare{key:"b" target:VALUE value:"v"} success` + put + `}`, 10, 11},
		{`txn{compare{key:"a" range_end:"e" target:MOD result:GREATER mod_revision:3} success` + put + `}`, 11, 0},
		{`lease_grant{ID:1}; lease_revoke{ID:2}`, 12, 0},
		{`lease_grant{ID:2}; lease_revoke{ID:2}`, 12, 0},
		{`lease_grant{ID:2};` + nothing, 10, 12},
		{`lease_grant{ID:2}; put{key:"b" lease:2}; lease_revoke{ID:2}`, 10, 13},
		{`lease_revoke{ID:1}; lease_grant{ID:1}`, 10, 12},
		{nothing + ";" + nothing + `; lease_grant{ID:1}`, 12, 13},
		{`auth_user_add{name:"u"}; auth_user_grant_role{user:"u" role:"r"}`, 12, 0},
		{`auth_enable{}; auth_role_delete{role:"r"}`, 11, 12},
		{`auth_user_change_password{name:"u"}`, 10, 11},
	} {
		w := &wal{applied: 10, last: 10, committed: 12}
		for text := range strings.SplitSeq(c.requests, ";") {
			var q etcdpb.InternalRaftRequest
			if err := prototext.Unmarshal([]byte(`header{username:"u"} `+text), &q); err != nil {
				t.Fatal(err)
			}
			data, _ := proto.Marshal(&q)
			w.noteEntry(logEntry{w.last + 1, data}, false)
		}
		database := tail{leases: map[int64]int64{1: 60}, auth: users}
		if applied, lastWrite, _ := database.evaluate(w, keys); applied != c.applied || lastWrite != c.lastWrite {
			t.Errorf("%+v: got %d and %d", c, applied, lastWrite)
		}
		w.missing = 11
		if applied, lastWrite, _ := database.evaluate(w, keys); applied != 10 || lastWrite != w.last {
			t.Errorf("%s, after a gap: got %d and %d", c.requests, applied, lastWrite)
		}
	}
}

func FuzzTail(f *testing.F) {
	seed, _ := proto.Marshal(&etcdpb.InternalRaftRequest{Header: &etcdpb.RequestHeader{},
		Txn: &etcdpb.TxnRequest{Compare: []*etcdpb.Compare{{Key: []byte("k")}}, Success: []*etcdpb.RequestOp{{}}}})
	f.Add(seed)
	keys := func(visit func(*mvccpb.KeyValue) error) error { return visit(&mvccpb.KeyValue{Key: []byte("k")}) }
	f.Fuzz(func(t *testing.T, request []byte) {
		w := &wal{committed: 1, requests: []logEntry{{1, request}}}
		applied, lastWrite, _ := new(tail).evaluate(w, keys)
		if applied+lastWrite != 1 || (decodeWrite(request) == nil && lastWrite == 0) {
			t.Errorf("got %d and %d", applied, lastWrite)
		}
	})
}
