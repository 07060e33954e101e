package server

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// unreadChanges is a node whose copy of the policy stays leased and unread while another node changes the record. That
// is how a node finds itself after its clock has stood still. The user app has the role root.
type unreadChanges struct {
	t       *testing.T
	node    *node.Node
	address string
	conn    *grpc.ClientConn
	app     context.Context  // has the token of app
	other   *router.Router   // of the other node
	heard   *policyseq.Heard // by the other node
	records *catalog.Catalog // through its router
}

// callsArrive is how long a test gives calls to reach the place where they are held.
const callsArrive = 300 * time.Millisecond

func startUnreadChanges(t *testing.T) *unreadChanges {
	cputest.Long(t)
	t.Parallel()
	started := make(chan *node.Node, 1)
	x := &unreadChanges{t: t, heard: policyseq.NewHeard(func() {})}
	x.address = addressOf(startServerWith(t, 2, func(c *Config) {
		c.observe = func(_ *grpc.Server, n any) { started <- n.(*server).node }
	}))
	x.node, x.conn = <-started, dial(t, x.address, insecure.NewCredentials(), api.DialOptions()...)
	admin := newNativeAdmin(t, loginConn(t, x.address, "root"))
	admin.addUser("app")
	admin.grant("app", authpb.Permission_READ, "unrelated", "")
	admin.enable()
	succeed(admin.auth.UserGrantRole(t.Context(), &etcdpb.AuthUserGrantRoleRequest{User: "app", Role: auth.Root}))
	login := &etcdpb.AuthenticateRequest{Name: "app", Password: "app"}
	token := succeed(admin.auth.Authenticate(t.Context(), login)).Token
	x.app = metadata.AppendToOutgoingContext(t.Context(), "token", token)

	environment := prod.New()
	dialer := router.NewGRPCDialer(insecure.NewCredentials(), grpc.WithStreamInterceptor(asNode))
	x.other = router.New(router.Config{Env: environment, Dialer: dialer, Endpoints: []string{x.address},
		Logger: slog.New(slog.DiscardHandler), DirectOnly: true, HeardPolicy: x.heard})
	x.records = catalog.New(x.other, environment, environment.NewQueue("records"))
	t.Cleanup(func() {
		x.other.Close()
		_ = dialer.Close()
		environment.Close()
	})
	return x
}

// hold blocks the step that calls the function which it gives to start.
func (x *unreadChanges) hold(start func(block func())) (release func()) {
	held, released := make(chan struct{}), make(chan struct{})
	start(func() {
		close(held)
		<-released
	})
	<-held
	release = sync.OnceFunc(func() { close(released) })
	x.t.Cleanup(release)
	return release
}

func (x *unreadChanges) holdRefreshes() (release func()) {
	return x.hold(func(block func()) { x.node.Policy().Read(func(*auth.View, error) { block() }) })
}

func (x *unreadChanges) holdRouter() (release func()) {
	return x.hold(func(block func()) {
		x.node.Router().Do(shard.Command{Kind: shard.KindAllocate}, 0, func(shard.Result, error) { block() })
	})
}

// commit changes the record, and asks no node to read it.
func (x *unreadChanges) commit(edit func(*auth.Policy) error) {
	record := succeed(await.Result(x.t.Context(), func(done func(*catalog.PolicyRecord, error)) {
		none := succeed(catalog.DecodePolicyRecord(nil))
		x.records.ChangePolicy(none, func(p *catalog.PolicyRecord) (*catalog.PolicyRecord, error) {
			next := &catalog.PolicyRecord{Policy: p.Policy.Clone(), Confirmed: p.Confirmed}
			return next, edit(next.Policy)
		}, done)
	}))
	if heard := x.heard.Sequence(); heard != record.Sequence {
		x.t.Errorf("the other node has heard of record %d with the response about record %d", heard, record.Sequence)
	}
}

func revokeApp(p *auth.Policy) error { return p.RevokeRole("app", auth.Root) }

func addUnrelatedRole(p *auth.Policy) error { return p.AddRole("unrelated") }

func (x *unreadChanges) open(user string) *client.Client {
	return succeed(openNative(x.t, client.Options{Endpoints: []string{x.address}, User: user, Password: user}))
}

// writeAcross lets the node admit a write of each kind, and changes the policy before the writes reach their leaders.
// It returns their errors, and whether any has had an effect.
func (x *unreadChanges) writeAcross(edit func(*auth.Policy) error) (errs map[string]error, effects []string) {
	root, ctx := x.open("root"), x.t.Context()
	kv, leases := etcdpb.NewKVClient(x.conn), etcdpb.NewLeaseClient(x.conn)
	lease := succeed(leases.LeaseGrant(x.app, &etcdpb.LeaseGrantRequest{TTL: 600})).ID
	lockLease := succeed(leases.LeaseGrant(x.app, &etcdpb.LeaseGrantRequest{TTL: 600})).ID
	first := succeed(root.Put(ctx, []byte("doomed"), nil))
	compacted := succeed(root.Put(ctx, []byte("doomed"), nil))
	put := func(key string) *etcdpb.RequestOp {
		return &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: []byte(key)}}}
	}
	exists := func(prefix string) func() bool {
		return func() bool { return succeed(root.Count(ctx, []byte(prefix), client.PrefixEnd([]byte(prefix)), 0)) > 0 }
	}
	hasLease := func(id int64) bool { return errorOf(root.TimeToLive(ctx, client.LeaseID(id))) == nil }
	writes := map[string]struct {
		call      func() error
		hasEffect func() bool
	}{
		"put": {func() error { return errorOf(kv.Put(x.app, &etcdpb.PutRequest{Key: []byte("put")})) }, exists("put")},
		"delete": {func() error {
			q := &etcdpb.DeleteRangeRequest{Key: []byte("doom"), RangeEnd: []byte("doon")}
			return errorOf(kv.DeleteRange(x.app, q))
		}, func() bool { return !exists("doomed")() }},
		"transaction": {func() error {
			q := &etcdpb.TxnRequest{Success: []*etcdpb.RequestOp{put("\x01txn"), put("\xfetxn")}}
			return errorOf(kv.Txn(x.app, q))
		}, exists("\xfetxn")},
		"grant": {func() error { return errorOf(leases.LeaseGrant(x.app, &etcdpb.LeaseGrantRequest{ID: 77, TTL: 600})) },
			func() bool { return hasLease(77) }},
		"revoke": {func() error { return errorOf(leases.LeaseRevoke(x.app, &etcdpb.LeaseRevokeRequest{ID: lease})) },
			func() bool { return !hasLease(lease) }},
		"compact": {func() error {
			return errorOf(kv.Compact(x.app, &etcdpb.CompactionRequest{Revision: int64(compacted)}))
		}, func() bool { return errors.Is(root.Compact(ctx, first), client.ErrCompacted) }},
		"lock": {func() error {
			q := &concurrencypb.LockRequest{Name: []byte("lock"), Lease: lockLease}
			return errorOf(concurrencypb.NewLockClient(x.conn).Lock(x.app, q))
		}, exists("lock/")},
	}

	releaseRefreshes, releaseRouter := x.holdRefreshes(), x.holdRouter()
	var mu sync.Mutex
	var calls sync.WaitGroup
	errs = map[string]error{}
	for name, write := range writes {
		calls.Go(func() {
			err := write.call()
			mu.Lock()
			defer mu.Unlock()
			errs[name] = err
		})
	}
	time.Sleep(callsArrive)
	x.commit(edit)
	releaseRouter()
	time.Sleep(callsArrive)
	releaseRefreshes()
	calls.Wait()
	for name, write := range writes {
		if write.hasEffect() {
			effects = append(effects, name)
		}
	}
	return errs, effects
}

func TestLeadersRefuseWritesAfterAnUnreadRevocation(t *testing.T) {
	errs, effects := startUnreadChanges(t).writeAcross(revokeApp)
	if len(effects) > 0 {
		t.Errorf("writes have taken effect: %v", effects)
	}
	for name, err := range errs {
		if err == nil {
			t.Errorf("%s has succeeded", name)
		}
	}
	expectStatus(t, "put", errs["put"], rpctypes.ErrGRPCPermissionDenied)
	expectStatus(t, "compact", errs["compact"], rpctypes.ErrGRPCPermissionDenied)
}

func TestWritesOutlastAnUnreadChange(t *testing.T) {
	errs, effects := startUnreadChanges(t).writeAcross(addUnrelatedRole)
	for name, err := range errs {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if len(effects) != len(errs) {
		t.Errorf("only these writes have taken effect: %v", effects)
	}
}

func TestNoResponsePassesAnUnreadRevocation(t *testing.T) {
	x := startUnreadChanges(t)
	ctx, key := t.Context(), []byte("secret")
	app, root := x.open("app"), x.open("root")
	succeed(app.Put(ctx, key, nil))
	nativeWatch := succeed(app.Watch(ctx, client.WatchOptions{Key: key}))
	etcdWatch := createdWatch(x.app, x.conn, string(key))

	releaseRefreshes := x.holdRefreshes()
	x.commit(revokeApp)
	succeed(client.FromRouter(x.other).Put(ctx, key, []byte("written afterwards")))
	var calls sync.WaitGroup
	calls.Go(func() { expectDenied(t, "native get", errorOf(app.Get(ctx, key)), `user "app"`) })
	calls.Go(func() { expectDenied(t, "native watch", errorOf(nativeWatch.Next()), `user "app"`) })
	calls.Go(func() {
		expectStatus(t, "range", rangeOf(x.app, x.conn, string(key)), rpctypes.ErrGRPCPermissionDenied)
	})
	calls.Go(func() {
		if res, err := etcdWatch.Recv(); status.Code(err) != codes.Unavailable {
			t.Errorf("etcd's watch: %v, %v", res, err)
		}
	})
	calls.Go(func() {
		if _, err := root.Get(ctx, key); err != nil {
			t.Errorf("another user: %v", err)
		}
	})
	time.Sleep(callsArrive)
	releaseRefreshes()
	calls.Wait()
}

func TestRootIsConfirmedBeforeItChangesTheCluster(t *testing.T) {
	x := startUnreadChanges(t)
	releaseRouter := x.holdRouter()
	ended := make(chan error)
	go func() {
		ended <- errorOf(etcdpb.NewMaintenanceClient(x.conn).Defragment(x.app, &etcdpb.DefragmentRequest{}))
	}()
	time.Sleep(callsArrive)
	x.commit(revokeApp)
	releaseRouter()
	expectStatus(t, "defragment", <-ended, rpctypes.ErrGRPCPermissionDenied)
}
