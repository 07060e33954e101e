package server

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kiloraft/kiloraft/api/concurrencypb"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// authNode is a node with certificates, a port for passwords in plaintext, and an audit log.
type authNode struct {
	*secureServer
	ctx      context.Context
	config   Config
	endpoint string // of the port for passwords
	admin    etcdserverpb.AuthClient
	stop     func()
}

func startAuthNode(t *testing.T) *authNode {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	n := &authNode{secureServer: &secureServer{t: t, dir: filepath.Join(t.TempDir(), "certs")}, ctx: ctx, config: testConfig(t), endpoint: porttest.Reserve(t)}
	r := certs.Request{Dir: n.dir}
	succeed(certs.CreateCA(r))
	succeed(certs.CreateNode(r, []string{"127.0.0.1"}))
	succeed(certs.CreateClient(r, "client", false))
	succeed(certs.CreateClient(r, "admin", true))
	n.address = n.config.Listen
	n.config.Insecure, n.config.CertsDir, n.config.AuditLog = false, n.dir, filepath.Join(t.TempDir(), "audit")
	n.config.EtcdPort = EtcdPortConfig{ListenURLs: []string{"http://" + n.endpoint}, AllowPlaintext: true}
	createCluster(t, &n.config, 1)
	n.start()
	n.admin = etcdserverpb.NewAuthClient(n.connect(certs.Admin))
	return n
}

func (n *authNode) start() {
	s := runStoppable(n.t, n.config)
	n.stop = s.stop
	select {
	case <-s.ready:
	case <-s.ended:
		n.t.FailNow()
	}
}

// addUser adds a user whose password is its name, with a role of that name that has the prefix "NAME/".
func (n *authNode) addUser(name string) {
	hash := base64.StdEncoding.EncodeToString(succeed(bcrypt.GenerateFromPassword([]byte(name), bcrypt.MinCost)))
	succeed(n.admin.UserAdd(n.ctx, &etcdserverpb.AuthUserAddRequest{Name: name, HashedPassword: hash}))
	succeed(n.admin.RoleAdd(n.ctx, &etcdserverpb.AuthRoleAddRequest{Name: name}))
	succeed(n.admin.UserGrantRole(n.ctx, &etcdserverpb.AuthUserGrantRoleRequest{User: name, Role: name}))
	n.grant(name, name)
}

func (n *authNode) grant(role, prefix string) {
	succeed(n.admin.RoleGrantPermission(n.ctx, &etcdserverpb.AuthRoleGrantPermissionRequest{Name: role,
		Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0")}}))
}

func (n *authNode) revoke(role, prefix string) {
	succeed(n.admin.RoleRevokePermission(n.ctx, &etcdserverpb.AuthRoleRevokePermissionRequest{Role: role, Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0")}))
}

func (n *authNode) enable() {
	n.addUser("root")
	succeed(n.admin.AuthEnable(n.ctx, &etcdserverpb.AuthEnableRequest{}))
}

func (n *authNode) logIn(user, password string) *clientv3.Client {
	c := succeed(clientv3.New(clientv3.Config{Endpoints: []string{n.endpoint}, Username: user, Password: password, Logger: zap.NewNop()}))
	n.t.Cleanup(func() { _ = c.Close() })
	return c
}

// stranger returns a new connection to the port for passwords.
func (n *authNode) stranger() *grpc.ClientConn {
	return dial(n.t, n.endpoint, insecure.NewCredentials())
}

// as returns a context with a token of a user of addUser.
func (n *authNode) as(user string) context.Context {
	return n.withToken(succeed(n.admin.Authenticate(n.ctx, &etcdserverpb.AuthenticateRequest{Name: user, Password: user})).Token)
}

func (n *authNode) withToken(token string) context.Context {
	return metadata.AppendToOutgoingContext(n.ctx, "token", token)
}

func rangeOf(ctx context.Context, conn *grpc.ClientConn, key string) error {
	return errorOf(etcdserverpb.NewKVClient(conn).Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(key)}, grpc.WaitForReady(true)))
}

func errorOf[T any](_ T, err error) error { return err }

// expectStatus compares code and text, after it has undone what clientv3 does to an error.
func expectStatus(t *testing.T, what string, got, want error) {
	t.Helper()
	if e, ok := got.(rpctypes.EtcdError); ok {
		got = status.Error(e.Code(), e.Error())
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

// createdWatch returns a stream whose watch of a key was created.
func createdWatch(ctx context.Context, conn *grpc.ClientConn, key string) etcdserverpb.Watch_WatchClient {
	s := succeed(etcdserverpb.NewWatchClient(conn).Watch(ctx))
	succeed(0, s.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: &etcdserverpb.WatchCreateRequest{Key: []byte(key)}}}))
	if r := succeed(s.Recv()); !r.Created || r.Canceled {
		panic(r)
	}
	return s
}

func TestEtcdAuth(t *testing.T) {
	t.Parallel()
	n := startAuthNode(t)
	n.enable()
	for name, test := range map[string]func(*testing.T, *authNode){
		"Management": manageUsersAndRoles, "WhoMayCall": whoMayCallWithAuth, "BadTokens": badTokens, "WatchLosesRight": watchLosesRight,
		"WaitsLoseRight": waitsLoseRight, "LateRequests": lateRequests, "Strangers": strangersCalls, "ManyStreams": manyStreamsAtOnce,
		"RefusedWatches": refusedWatches,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, n)
		})
	}
}

func manageUsersAndRoles(t *testing.T, n *authNode) {
	ctx, root := n.ctx, n.logIn("root", "root")
	succeed(root.UserAdd(ctx, "ann", "first secret"))
	succeed(root.UserAddWithOptions(ctx, "machine", "ignored", &clientv3.UserAddOptions{NoPassword: true}))
	succeed(root.RoleAdd(ctx, "editor"))
	succeed(root.RoleGrantPermission(ctx, "editor", "doc/", "doc0", clientv3.PermissionType(clientv3.PermWrite)))
	succeed(root.UserGrantRole(ctx, "ann", "editor"))
	ann := n.logIn("ann", "first secret")
	succeed(ann.Put(ctx, "doc/1", "v"))
	if roles := succeed(ann.UserGet(ctx, "ann")).Roles; !slices.Equal(roles, []string{"editor"}) {
		t.Errorf("her roles: %q", roles)
	}
	if p := succeed(ann.RoleGet(ctx, "editor")).Perm; len(p) != 1 || p[0].PermType != clientv3.PermWrite || string(p[0].RangeEnd) != "doc0" {
		t.Errorf("her permissions: %v", p)
	}
	if p := succeed(root.RoleGet(ctx, "root")).Perm; len(p) != 1 || len(p[0].Key) != 0 || string(p[0].RangeEnd) != "\x00" {
		t.Errorf("root's permissions: %v", p)
	}
	if !slices.Contains(succeed(root.UserList(ctx)).Users, "ann") || !slices.Contains(succeed(root.RoleList(ctx)).Roles, "editor") {
		t.Error("the lists lack the user or the role")
	}
	denied := rpctypes.ErrGRPCPermissionDenied
	for what, c := range map[string]struct{ got, want error }{
		"another user":        {errorOf(ann.UserGet(ctx, "root")), denied},
		"no user, for a user": {errorOf(ann.UserGet(ctx, "nobody")), denied},
		"another role":        {errorOf(ann.RoleGet(ctx, "root")), denied},
		"the users":           {errorOf(ann.UserList(ctx)), denied},
		"her own password":    {errorOf(ann.UserChangePassword(ctx, "ann", "x")), denied},
		"the role root":       {errorOf(ann.UserGrantRole(ctx, "ann", "root")), denied},
		"no user":             {errorOf(root.UserGet(ctx, "nobody")), rpctypes.ErrGRPCUserNotFound},
		"no role":             {errorOf(root.RoleGet(ctx, "nothing")), rpctypes.ErrGRPCRoleNotFound},
		"a user again":        {errorOf(root.UserAdd(ctx, "ann", "")), rpctypes.ErrGRPCUserAlreadyExist},
		"deleting root":       {errorOf(root.UserDelete(ctx, "root")), rpctypes.ErrGRPCInvalidAuthMgmt},
		"no permission":       {errorOf(n.admin.RoleGrantPermission(ctx, &etcdserverpb.AuthRoleGrantPermissionRequest{Name: "editor"})), rpctypes.ErrGRPCPermissionNotGiven},
		"a wrong password":    {errorOf(root.Authenticate(ctx, "ann", "wrong secret")), rpctypes.ErrGRPCAuthFailed},
		"swapped fields":      {errorOf(root.Authenticate(ctx, "first secret", "ann")), rpctypes.ErrGRPCAuthFailed},
		"a user with none":    {errorOf(root.Authenticate(ctx, "machine", "ignored")), rpctypes.ErrGRPCAuthFailed},
		"enabling once more":  {errorOf(root.AuthEnable(ctx)), nil},
	} {
		expectStatus(t, what, c.got, c.want)
	}
	costly := base64.StdEncoding.EncodeToString([]byte("$2a$31$" + strings.Repeat("a", 53)))
	for _, q := range []*etcdserverpb.AuthUserAddRequest{{Password: strings.Repeat("x", 73)}, {HashedPassword: "?"}, {HashedPassword: "c2VjcmV0"}, {HashedPassword: costly}} {
		if q.Name = "bad"; status.Code(errorOf(n.admin.UserAdd(ctx, q))) != codes.InvalidArgument {
			t.Errorf("%v is not refused as invalid", q)
		}
	}

	succeed(root.UserChangePassword(ctx, "ann", "second secret"))
	expectStatus(t, "with the old password", errorOf(ann.Put(ctx, "doc/1", "v")), rpctypes.ErrGRPCAuthFailed)
	succeed(n.logIn("ann", "second secret").Put(ctx, "doc/1", "v"))
	succeed(root.UserRevokeRole(ctx, "ann", "editor"))
	succeed(root.RoleDelete(ctx, "editor"))
	succeed(root.UserDelete(ctx, "ann"))

	// The last change has waited for its line, and so for all earlier ones.
	log := string(succeed(os.ReadFile(n.config.AuditLog)))
	for _, words := range [][]string{{"Auth.UserDelete", `"change"`, `"root"`, `"ann"`}, {"Auth.Authenticate", "refused", `"ann"`}, {"Auth.UserGet", "refused", `"ann"`}} {
		if !slices.ContainsFunc(strings.Split(log, "\n"), func(line string) bool {
			return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(line, word) })
		}) {
			t.Errorf("the audit log has no line with %q", words)
		}
	}
	if strings.Contains(log, "secret") {
		t.Errorf("the audit log has a password:\n%s", log)
	}
}

func whoMayCallWithAuth(t *testing.T, n *authNode) {
	n.addUser("plain")
	client, root, plain := n.connect(certs.Client), n.as("root"), n.as("plain")
	call := func(ctx context.Context, conn *grpc.ClientConn, method string) codes.Code {
		return status.Code(conn.Invoke(ctx, method, &emptypb.Empty{}, &emptypb.Empty{}))
	}
	const defragment, memberList = etcdserverpb.Maintenance_Defragment_FullMethodName, etcdserverpb.Cluster_MemberList_FullMethodName
	for what, c := range map[string]struct{ got, want codes.Code }{
		"a certificate of no user":         {call(n.ctx, client, memberList), codes.PermissionDenied},
		"a token with it":                  {call(plain, client, memberList), codes.OK},
		"a token without a role":           {call(root, n.connect(certs.NoRole), memberList), codes.PermissionDenied},
		"root maintains":                   {call(root, client, defragment), codes.OK},
		"a user does not":                  {call(plain, client, defragment), codes.PermissionDenied},
		"also with an admin's certificate": {call(plain, n.connect(certs.Admin), defragment), codes.PermissionDenied},
		"nor does a node":                  {call(n.ctx, n.connect(certs.Node), defragment), codes.PermissionDenied},
		"root lists shards":                {call(root, client, pb.Cluster_ListShards_FullMethodName), codes.OK},
		"a user lists none":                {call(plain, client, pb.Cluster_ListShards_FullMethodName), codes.PermissionDenied},
		"root is no admin":                 {call(root, client, pb.Admin_AdvanceRevision_FullMethodName), codes.PermissionDenied},
		"root is no node":                  {call(root, client, pb.Peer_Join_FullMethodName), codes.PermissionDenied},
		"Admin ignores tokens":             {call(n.withToken("bad"), n.connect(certs.Admin), pb.Admin_SetSetting_FullMethodName), codes.InvalidArgument},
		"so does health":                   {call(n.withToken("bad"), n.stranger(), healthpb.Health_Check_FullMethodName), codes.OK},
		"and AuthStatus":                   {call(n.withToken("bad"), n.stranger(), etcdserverpb.Auth_AuthStatus_FullMethodName), codes.OK},
	} {
		if c.got != c.want {
			t.Errorf("%s: %v, want %v", what, c.got, c.want)
		}
	}
	n.addUser("client")
	expectStatus(t, "a user by common name", rangeOf(n.ctx, client, "client/k"), nil)
	expectStatus(t, "outside its range", rangeOf(n.ctx, client, "plain/k"), rpctypes.ErrGRPCPermissionDenied)
}

func badTokens(t *testing.T, n *authNode) {
	n.addUser("temp")
	token := succeed(n.admin.Authenticate(n.ctx, &etcdserverpb.AuthenticateRequest{Name: "temp", Password: "temp"})).Token
	renamed := strings.Replace(string(succeed(base64.RawURLEncoding.DecodeString(token))), "temp", "root", 1)
	admin := n.connect(certs.Admin)
	for _, forged := range []string{"x", token[:len(token)-4], token + "AAAA", base64.RawURLEncoding.EncodeToString([]byte(renamed)), strings.Repeat("A", 8<<10)} {
		expectStatus(t, "a forged token", rangeOf(n.withToken(forged), admin, "temp/k"), rpctypes.ErrGRPCInvalidAuthToken)
	}
	expectStatus(t, "no token", rangeOf(n.ctx, n.stranger(), "temp/k"), rpctypes.ErrGRPCUserEmpty)
	expectStatus(t, "the token", rangeOf(n.withToken(token), admin, "temp/k"), nil)
	succeed(n.admin.UserDelete(n.ctx, &etcdserverpb.AuthUserDeleteRequest{Name: "temp"}))
	expectStatus(t, "a revoked token", rangeOf(n.withToken(token), admin, "temp/k"), rpctypes.ErrGRPCInvalidAuthToken)
}

// etcd's client resumes both watches of a stream. The one whose keys it may still read misses nothing.
func watchLosesRight(t *testing.T, n *authNode) {
	n.addUser("watcher")
	n.grant("watcher", "lost")
	root, c := n.logIn("root", "root"), n.logIn("watcher", "watcher")
	kept, lost := c.Watch(n.ctx, "watcher/k", clientv3.WithCreatedNotify()), c.Watch(n.ctx, "lost/k", clientv3.WithCreatedNotify())
	<-kept
	<-lost
	n.revoke("watcher", "lost")
	succeed(root.Put(n.ctx, "lost/k", "secret"))
	succeed(root.Put(n.ctx, "watcher/k", "v"))
	var last error
	for r := range lost {
		if last = r.Err(); len(r.Events) > 0 {
			t.Errorf("an event after the revocation: %v", r.Events)
		}
	}
	if !strings.Contains(fmt.Sprint(last), "permission denied") {
		t.Errorf("the watch ends with %v", last)
	}
	for r := range kept {
		if len(r.Events) > 0 {
			return
		}
	}
	t.Error("the other watch has ended")
}

// No message is due in these calls.
func waitsLoseRight(t *testing.T, n *authNode) {
	n.addUser("waiter")
	ctx, conn, root, name := n.as("waiter"), n.stranger(), n.logIn("root", "root"), []byte("waiter/lock")
	locks := concurrencypb.NewLockClient(conn)
	succeed(locks.Lock(ctx, &concurrencypb.LockRequest{Name: name}))
	observer := succeed(concurrencypb.NewElectionClient(conn).Observe(ctx, &concurrencypb.LeaderRequest{Name: name}))
	succeed(observer.Recv())
	keepAlives := succeed(etcdserverpb.NewLeaseClient(conn).LeaseKeepAlive(ctx))
	succeed(0, keepAlives.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: 1}))
	succeed(keepAlives.Recv())
	watch := createdWatch(ctx, conn, "waiter/quiet")
	queue, locked := root.Watch(n.ctx, "waiter/lock/", clientv3.WithPrefix(), clientv3.WithCreatedNotify()), make(chan error, 1)
	<-queue
	go func() { locked <- errorOf(locks.Lock(ctx, &concurrencypb.LockRequest{Name: name})) }()
	<-queue

	n.revoke("waiter", "waiter")
	for what, err := range map[string]error{"Lock": <-locked, "Observe": errorOf(observer.Recv()), "LeaseKeepAlive": errorOf(keepAlives.Recv()), "Watch": errorOf(watch.Recv())} {
		expectStatus(t, what, err, authn.ErrRightsChanged)
	}
	select {
	case r := <-queue:
		if len(r.Events) != 1 || r.Events[0].Type != clientv3.EventTypeDelete {
			t.Errorf("the waiter does not leave the queue: %v", r)
		}
	case <-time.After(30 * time.Second):
		t.Error("the waiter stays in the queue until its lease expires")
	}
}

// A call passes the gate with its headers. Its request may follow much later.
func lateRequests(t *testing.T, n *authNode) {
	n.addUser("late")
	succeed(n.admin.UserGrantRole(n.ctx, &etcdserverpb.AuthUserGrantRoleRequest{User: "late", Role: "root"}))
	ctx, conn := n.as("late"), n.stranger()
	requests := map[string]any{
		etcdserverpb.KV_Put_FullMethodName:       &etcdserverpb.PutRequest{Key: []byte("too late")},
		etcdserverpb.Auth_RoleAdd_FullMethodName: &etcdserverpb.AuthRoleAddRequest{Name: "too late"},
	}
	calls := map[string]grpc.ClientStream{}
	for method := range requests {
		calls[method] = succeed(conn.NewStream(ctx, &grpc.StreamDesc{}, method))
	}
	succeed(0, rangeOf(ctx, conn, "k")) // the headers have arrived
	succeed(n.admin.UserRevokeRole(n.ctx, &etcdserverpb.AuthUserRevokeRoleRequest{Name: "late", Role: "root"}))
	for method, call := range calls {
		_ = call.SendMsg(requests[method]) // the status tells
		if code := status.Code(call.RecvMsg(&emptypb.Empty{})); code != codes.Unavailable && code != codes.PermissionDenied {
			t.Errorf("%s: %v", method, code)
		}
	}
	root := n.logIn("root", "root")
	if succeed(root.Get(n.ctx, "too late")).Count != 0 || errorOf(root.RoleGet(n.ctx, "too late")) == nil {
		t.Error("a request was executed")
	}
}

func strangersCalls(t *testing.T, n *authNode) {
	conn := n.stranger()
	large := &etcdserverpb.AuthenticateRequest{Name: "root", Password: strings.Repeat("x", authn.StrangerRequestBytesMax)}
	expectStatus(t, "a large login", errorOf(etcdserverpb.NewAuthClient(conn).Authenticate(n.ctx, large)), rpctypes.ErrGRPCRequestTooLarge)
	watchHealth := func(ctx context.Context) error {
		return errorOf(succeed(healthpb.NewHealthClient(conn).Watch(ctx, &healthpb.HealthCheckRequest{})).Recv())
	}
	for range 4 {
		succeed(0, watchHealth(n.ctx))
	}
	if err := watchHealth(n.ctx); status.Code(err) != codes.Unavailable {
		t.Errorf("a fifth call: %v", err)
	}
	expectStatus(t, "a fifth call with a token", watchHealth(n.as("root")), nil)
	expectStatus(t, "a call of the admitted connection", watchHealth(n.ctx), nil)
}

// etcd's client logs in once for each stream. Contexts with different metadata get different streams.
func manyStreamsAtOnce(t *testing.T, n *authNode) {
	n.addUser("many")
	c := n.logIn("many", "many")
	var watches sync.WaitGroup
	for i := range 200 {
		watches.Go(func() {
			if r := <-c.Watch(metadata.AppendToOutgoingContext(n.ctx, "n", fmt.Sprint(i)), "many/k", clientv3.WithCreatedNotify()); !r.Created || r.Err() != nil {
				t.Errorf("watch %d: %v", i, r.Err())
			}
		})
	}
	watches.Wait()
}

// TestSwitchingAuthOnAndOff has one node go through all states: off, on, restarted, off.
func TestSwitchingAuthOnAndOff(t *testing.T) {
	t.Parallel()
	n := startAuthNode(t)
	client, admin := n.connect(certs.Client), n.connect(certs.Admin)
	if err := errorOf(etcdserverpb.NewAuthClient(client).UserAdd(n.ctx, &etcdserverpb.AuthUserAddRequest{Name: "root"})); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a client's certificate adds a user: %v", err)
	}
	expectStatus(t, "enabling without root", errorOf(n.admin.AuthEnable(n.ctx, &etcdserverpb.AuthEnableRequest{})), rpctypes.ErrGRPCRootUserNotExist)
	expectStatus(t, "a token while it is off", rangeOf(n.withToken("bad"), client, "k"), nil)
	anonymous, admins := createdWatch(n.ctx, client, "k"), createdWatch(n.ctx, admin, "k")
	n.enable()
	succeed(etcdserverpb.NewKVClient(admin).Put(n.ctx, &etcdserverpb.PutRequest{Key: []byte("k")}))
	expectStatus(t, "a watch without a user", errorOf(anonymous.Recv()), authn.ErrRightsChanged)
	expectStatus(t, "an admin's watch", errorOf(admins.Recv()), nil)

	root := n.as("root")
	n.stop()
	n.start()
	passwords := n.stranger()
	expectStatus(t, "a token after a restart", rangeOf(root, passwords, "k"), nil)
	expectStatus(t, "no token after a restart", rangeOf(n.ctx, n.stranger(), "k"), rpctypes.ErrGRPCUserEmpty)

	n.admin = etcdserverpb.NewAuthClient(n.connect(certs.Admin))
	watch := createdWatch(root, passwords, "k")
	succeed(etcdserverpb.NewAuthClient(passwords).AuthDisable(root, &etcdserverpb.AuthDisableRequest{}))
	expectStatus(t, "a watch on the port for passwords", errorOf(watch.Recv()), authn.ErrRightsChanged)
	if err := rangeOf(root, passwords, "k"); status.Code(err) != codes.PermissionDenied {
		t.Errorf("the port for passwords is open: %v", err)
	}
	succeed(n.admin.AuthEnable(n.ctx, &etcdserverpb.AuthEnableRequest{}))
	expectStatus(t, "a token of the earlier time", rangeOf(root, passwords, "k"), rpctypes.ErrGRPCInvalidAuthToken)
}
