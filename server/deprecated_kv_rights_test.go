package server

//lint:file-ignore SA1019 This file tests the deprecated service.

import (
	"fmt"
	"math"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/auth"
	"github.com/kiloraft/kiloraft/internal/policyseq"
	"github.com/kiloraft/kiloraft/server/etcdapi"
	"github.com/kiloraft/kiloraft/server/internal/authn"
	"github.com/kiloraft/kiloraft/server/internal/legacy"
)

// kvPath is one way to name the key, or the range [key, end), in a request of kiloraft.v1.KV.
type kvPath struct {
	access  auth.Access
	ranged  bool
	request any
}

// kvPaths returns the paths of each method. Everybody may read and write the key "own".
func kvPaths(key, end []byte) map[string][]kvPath {
	own := []byte("own")
	getOwn := &pb.BatchOperation{Operation: &pb.BatchOperation_Get{Get: own}}
	batches := []kvPath{{auth.Read, false, &pb.BatchRequest{Compares: []*pb.Compare{{Key: key, Condition: &pb.Compare_Present{}}}, Then: []*pb.BatchOperation{getOwn}}}}
	for o, access := range map[*pb.BatchOperation]auth.Access{
		{Operation: &pb.BatchOperation_Get{Get: key}}:                    auth.Read,
		{Operation: &pb.BatchOperation_Delete{Delete: key}}:              auth.Write,
		{Operation: &pb.BatchOperation_Put{Put: &pb.KeyValue{Key: key}}}: auth.Write,
	} {
		batches = append(batches, kvPath{access, false, &pb.BatchRequest{Then: []*pb.BatchOperation{getOwn, o}}},
			kvPath{access, false, &pb.BatchRequest{Then: []*pb.BatchOperation{getOwn}, Otherwise: []*pb.BatchOperation{getOwn, o}}})
	}
	return map[string][]kvPath{
		"Get":         {{auth.Read, false, &pb.GetRequest{Key: key}}},
		"Put":         {{auth.Write, false, &pb.PutRequest{Key: key}}},
		"Delete":      {{auth.Write, false, &pb.DeleteRequest{Key: key}}},
		"Cas":         {{auth.ReadWrite, false, &pb.CasRequest{Key: key, Condition: &pb.CasRequest_IfAbsent{IfAbsent: true}}}},
		"Scan":        {{auth.Read, true, &pb.ScanRequest{Start: key, End: end}}, {auth.Read, true, &pb.ScanRequest{Start: key, End: end, Reverse: true, Limit: 1}}},
		"DeleteRange": {{auth.ReadWrite, true, &pb.DeleteRangeRequest{Start: key, End: end}}},
		"MultiGet":    {{auth.Read, false, &pb.MultiGetRequest{Keys: [][]byte{own, key}}}},
		"MultiPut":    {{auth.Write, false, &pb.MultiPutRequest{Pairs: []*pb.KeyValue{{Key: own}, {Key: key}}}}},
		"Batch":       batches,
	}
}

func TestEveryDeprecatedKVCallNeedsItsRight(t *testing.T) {
	t.Parallel()
	anonymous := startServer(t)
	admin := newNativeAdmin(t, loginConn(t, addressOf(anonymous), "root"))
	admin.addUser("app")
	admin.grant("app", authpb.Permission_READWRITE, "own", "")
	admin.grant("app", authpb.Permission_READ, "a", "b")
	admin.grant("app", authpb.Permission_WRITE, "c", "d")
	admin.grant("app", authpb.Permission_READWRITE, "e", "f")
	admin.enable()
	app := loginConn(t, addressOf(anonymous), "app")
	call := func(conn *grpc.ClientConn, method string, request any) error {
		return api.Error(conn.Invoke(t.Context(), "/"+pb.KV_ServiceDesc.ServiceName+"/"+method, request, &emptypb.Empty{}))
	}
	for _, c := range []struct {
		key, end          string
		ofKey, ofTheRange auth.Access
	}{
		{"a", "b", auth.Read, auth.Read}, {"c", "d", auth.Write, auth.Write}, {"e", "f", auth.ReadWrite, auth.ReadWrite},
		{"d\xff", "f", 0, 0}, {"e\xff", "f\x00", auth.ReadWrite, 0}, {"f", "g", 0, 0}, {"e", "", auth.ReadWrite, 0},
	} {
		paths := kvPaths([]byte(c.key), []byte(c.end))
		for _, m := range pb.KV_ServiceDesc.Methods {
			if len(paths[m.MethodName]) == 0 {
				t.Fatalf("this test does not know the rights of %s", m.MethodName)
			}
			for _, p := range paths[m.MethodName] {
				has, what := c.ofKey, fmt.Sprintf("%s %v", m.MethodName, p.request)
				if p.ranged {
					has = c.ofTheRange
				}
				if err := call(app, m.MethodName, p.request); has&p.access != p.access {
					expectDenied(t, what, err, `user "app" has no permission`)
				} else if err != nil {
					t.Errorf("%s: %v", what, err)
				}
				expectDenied(t, what+" without a user", call(anonymous, m.MethodName, p.request), "needs a user")
			}
		}
	}
}

// fixedPolicy is an authn.Policy that is never stale.
type fixedPolicy struct{ view *auth.View }

func (p *fixedPolicy) Held() (*auth.View, uint64, bool) { return p.view, 0, true }
func (*fixedPolicy) Heard() *policyseq.Heard            { return nil }
func (*fixedPolicy) Subscribe(func())                   {}
func (*fixedPolicy) TokenTTL() time.Duration            { return time.Hour }

// A delete in steps would go on for as long as its range has keys.
func TestDeprecatedDeleteRangeEndsWithItsRights(t *testing.T) {
	t.Parallel()
	c := succeed(client.Open(t.Context(), client.Options{Endpoints: []string{addressOf(startServer(t))}}))
	defer c.Close()
	succeed(c.Put(t.Context(), []byte("key"), nil))

	hash, p := []byte("hash"), &auth.Policy{}
	succeed(0, p.AddUser(auth.Root, hash, false))
	succeed(0, p.GrantRole(auth.Root, auth.Root))
	succeed(0, p.Enable(make([]byte, auth.TokenKeyBytes)))
	policy, authenticator := &fixedPolicy{auth.NewView(p)}, authn.New(nil)
	authenticator.Follow(policy)
	caller := succeed(authenticator.Identify(metadata.NewIncomingContext(t.Context(), metadata.Pairs("token", policy.view.NewToken(auth.Root, hash, math.MaxInt64)))))
	p = p.Clone()
	succeed(0, p.SetPassword(auth.Root, []byte("another hash")))
	policy.view = auth.NewView(p)

	kv := legacy.NewKV(c, etcdapi.New(etcdapi.Config{}), nil, func() client.Revision { return 0 })
	if r, err := kv.DeleteRange(authn.NewContext(t.Context(), caller), &pb.DeleteRangeRequest{}); err == nil || r.GetDeleted() > 0 {
		t.Errorf("after a change of the password: %v, %v", r, err)
	}
}
