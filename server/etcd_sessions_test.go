package server

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"io"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

var createWatchOfK = &etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{
	CreateRequest: &etcdserverpb.WatchCreateRequest{Key: []byte("k")}}}

func TestTokensInUseOnEveryProtocol(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const ttl = 3 * time.Second
	n := startAuthNode(t)
	admin := n.connect(certs.Admin)
	succeed(pb.NewAdminClient(admin).SetSetting(n.ctx, &pb.SetSettingRequest{Name: catalog.AuthTokenTTL, Value: ttl.String()}))
	users := []string{"grpc", "json", "console", "watch", "lease", "native", "idle"}
	for _, user := range users {
		n.addUser(user)
	}
	n.enable()
	tokenOf := func(user string) string {
		return succeed(n.admin.Authenticate(n.ctx, &etcdserverpb.AuthenticateRequest{Name: user, Password: user})).Token
	}
	for expiryOfToken(tokenOf("root")).After(time.Now().Add(2 * ttl)) { // the node has not read the setting yet
		time.Sleep(50 * time.Millisecond)
	}
	tokens := map[string]string{}
	for _, user := range users {
		tokens[user] = tokenOf(user)
	}
	as := func(user string) context.Context { return n.withToken(tokens[user]) }
	createdWatch(as("watch"), admin, "watch/k")
	succeed(etcdserverpb.NewLeaseClient(admin).LeaseKeepAlive(as("lease")))
	succeed(api.OpenOperations(as("native"), admin))
	web := newWebClient(t, n.endpoint, nil)
	for end := time.Now().Add(ttl + 1500*time.Millisecond); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		succeed(0, rangeOf(as("grpc"), admin, "grpc/k"))
		web.with("Authorization", tokens["json"]).expect("/v3/cluster/member/list", "", 200, "members")
		web.with("Authorization", tokens["console"]).expect("/console/api/WhoAmI", "", 200, `"console"`)
	}
	for _, user := range users {
		var want error
		if user == "idle" {
			want = rpctypes.ErrGRPCInvalidAuthToken
		}
		expectStatus(t, user, rangeOf(as(user), admin, user+"/k"), want)
	}
}

// refusedWatches has etcd's answers to a caller that is no user.
func refusedWatches(t *testing.T, n *authNode) {
	expectRefusals := func(ctx context.Context, conn *grpc.ClientConn, want error) etcdserverpb.Watch_WatchClient {
		s := succeed(etcdserverpb.NewWatchClient(conn).Watch(ctx))
		for range 2 {
			succeed(0, s.Send(createWatchOfK))
			if r, err := s.Recv(); err != nil || !r.Created || !r.Canceled || r.WatchId != -1 || r.CancelReason != want.Error() {
				t.Fatalf("%v, %v; want the reason %q", r, err, want)
			}
		}
		return s
	}
	stranger, bad := n.stranger(), n.withToken("bad")
	expectRefusals(n.ctx, stranger, rpctypes.ErrGRPCUserEmpty)
	expectRefusals(bad, stranger, rpctypes.ErrGRPCInvalidAuthToken)
	last := expectRefusals(bad, stranger, rpctypes.ErrGRPCInvalidAuthToken)
	if err := errorOf(succeed(etcdserverpb.NewWatchClient(stranger).Watch(bad)).Recv()); status.Code(err) != codes.Unavailable {
		t.Errorf("a stranger's fourth stream, which leaves no room for a login: %v", err)
	}
	login := succeed(etcdserverpb.NewAuthClient(stranger).Authenticate(bad, &etcdserverpb.AuthenticateRequest{Name: "root", Password: "root"}))
	createdWatch(n.withToken(login.Token), stranger, "k")
	succeed(0, last.CloseSend())
	expectStatus(t, "after its last request", errorOf(last.Recv()), io.EOF)

	succeed(certs.CreateClient(certs.Request{Dir: n.dir}, "later", false))
	later := expectRefusals(n.ctx, dial(t, n.address, credentials.NewTLS(n.tlsConfig("client.later"))), rpctypes.ErrGRPCPermissionDenied)
	n.addUser("later")
	succeed(0, later.Send(createWatchOfK))
	expectStatus(t, "a caller that has become a user", errorOf(later.Recv()), authn.ErrRightsChanged)

	newWebClient(t, n.endpoint, nil).with("Authorization", "bad").expect("/v3/watch", watchOfA, 200,
		`"watch_id":"-1","created":true,"canceled":true,"cancel_reason":"rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"`)
	keepAlive := succeed(etcdserverpb.NewLeaseClient(stranger).LeaseKeepAlive(bad))
	expectStatus(t, "a stream of keep-alives", errorOf(keepAlive.Recv()), rpctypes.ErrGRPCInvalidAuthToken)
}

// expiryOfToken returns the expiry that a token carries.
func expiryOfToken(token string) time.Time {
	seconds, _ := binary.Uvarint(succeed(base64.RawURLEncoding.DecodeString(token))[1:])
	return time.Unix(int64(seconds), 0)
}
