package server

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/concurrencypb"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/client/login"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// ratedNode is a node with certificates, whose limits a test sets.
type ratedNode struct {
	*secureServer
	admin *grpc.ClientConn
	users nativeAdmin
	web   webClient // of the HTTP port
}

func startRatedNode(t *testing.T) *ratedNode {
	n := &ratedNode{secureServer: startSecureServer(t)}
	n.admin, n.web = n.connect(certs.Admin), newWebClient(t, n.http, n.tlsConfig("client.admin"))
	n.users = newNativeAdmin(t, n.admin)
	return n
}

func (n *ratedNode) setRate(prefix, user string, rate uint64) {
	succeed(pb.NewAdminClient(n.admin).SetLimit(n.t.Context(), &pb.SetLimitRequest{Prefix: []byte(prefix), User: user, Rate: &rate}))
}

// counter returns kiloraft_limit_rate_NAME_total of a limit.
func (n *ratedNode) counter(name, prefix, user string) int {
	series := fmt.Sprintf("kiloraft_limit_rate_%s_total{prefix=%q,user=%q} ", name, prefix, user)
	found := regexp.MustCompile(regexp.QuoteMeta(series) + `(\S+)`).FindStringSubmatch(n.web.expect("/metrics", "", http.StatusOK, series))
	return int(succeed(strconv.ParseFloat(found[1], 64)))
}

func (n *secureServer) openNative(role certs.Role, options ...grpc.DialOption) *client.Client {
	return succeed(openNative(n.t, client.Options{Endpoints: []string{n.address}, Dialer: router.NewGRPCDialer(n.credentials(role), options...)}))
}

// tenant has a client of each kind for one user.
type tenant struct {
	native *client.Client
	conn   *grpc.ClientConn
	json   webClient
}

func (n *ratedNode) logIn(user string) tenant {
	options := login.New(user, user).DialOptions()
	token := succeed(etcdpb.NewAuthClient(n.admin).Authenticate(n.t.Context(), &etcdpb.AuthenticateRequest{Name: user, Password: user})).Token
	return tenant{
		native: n.openNative(certs.Client, options...),
		conn:   dial(n.t, n.address, n.credentials(certs.Client), append(api.DialOptions(), options...)...),
		json:   newWebClient(n.t, n.address, n.tlsConfig("client.client")).with("Authorization", token),
	}
}

// ratedCall is a call on the prefix "a/" with its cost. The key a/large has a value of 2 tokens, and the others have next to none.
type ratedCall struct {
	name string
	cost int
	call func(ctx context.Context, c tenant) error
}

var largeValue = make([]byte, 2*ratelimit.TokenBytes)

func nativeRatedCalls() []ratedCall {
	key, large := []byte("a/k"), []byte("a/large")
	batch := func(b client.BatchRequest) func(context.Context, tenant) error {
		return func(ctx context.Context, c tenant) error { return errorOf(c.native.Batch(ctx, b)) }
	}
	return []ratedCall{
		{"put", 1, func(ctx context.Context, c tenant) error { return errorOf(c.native.Put(ctx, key, nil)) }},
		{"large put", 3, func(ctx context.Context, c tenant) error { return errorOf(c.native.Put(ctx, large, largeValue)) }},
		{"large get", 3, func(ctx context.Context, c tenant) error { return errorOf(c.native.Get(ctx, large)) }},
		{"delete", 1, func(ctx context.Context, c tenant) error { return errorOf(c.native.Delete(ctx, key)) }},
		{"cas", 1, func(ctx context.Context, c tenant) error {
			return errorOf(c.native.CompareAndSwap(ctx, key, client.IfAbsent(), nil))
		}},
		{"cas that reads", 3, func(ctx context.Context, c tenant) error {
			return errorOf(c.native.CompareAndSwap(ctx, large, client.IfAbsent(), nil))
		}},
		{"scan", 3, func(ctx context.Context, c tenant) error {
			_, _, err := c.native.ScanPage(ctx, client.ScanOptions{Start: []byte("a/"), End: []byte("a/m")})
			return err
		}},
		{"delete-range, which is a scan and a batch", 2, func(ctx context.Context, c tenant) error {
			return errorOf(c.native.DeleteRange(ctx, key, []byte("a/l")))
		}},
		{"batch over two shards", 2, batch(client.BatchRequest{Then: []client.BatchOp{client.PutOp(key, nil), client.PutOp([]byte("a/z"), nil)}})},
		{"gets over two shards", 4, batch(client.BatchRequest{Then: []client.BatchOp{client.GetOp([]byte("a/z")), client.GetOp(large)}})},
	}
}

func etcdRatedCalls(lease int64) []ratedCall {
	invoke := func(method string, request any) func(context.Context, tenant) error {
		return func(ctx context.Context, c tenant) error {
			return c.conn.Invoke(ctx, method, request, &emptypb.Empty{})
		}
	}
	key, large, all := []byte("a/k"), []byte("a/large"), &etcdpb.RangeRequest{Key: []byte("a/"), RangeEnd: []byte("a0")}
	put := &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestPut{RequestPut: &etcdpb.PutRequest{Key: key}}}
	get := &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestRange{RequestRange: &etcdpb.RangeRequest{Key: large}}}
	inner := &etcdpb.RequestOp{Request: &etcdpb.RequestOp_RequestTxn{RequestTxn: &etcdpb.TxnRequest{Success: []*etcdpb.RequestOp{put, get}}}}
	absent := []*etcdpb.Compare{{Key: []byte("a/absent"), Target: etcdpb.Compare_MOD, TargetUnion: &etcdpb.Compare_ModRevision{}}}
	leader := &concurrencypb.LeaderKey{Name: []byte("a/election"), Key: fmt.Appendf(nil, "a/election/%x", lease), Lease: lease}
	return []ratedCall{
		{"put", 1, invoke(etcdpb.KV_Put_FullMethodName, &etcdpb.PutRequest{Key: key})},
		{"large put with prev_kv", 5, invoke(etcdpb.KV_Put_FullMethodName, &etcdpb.PutRequest{Key: large, Value: largeValue, PrevKv: true})},
		{"range over two shards", 3, invoke(etcdpb.KV_Range_FullMethodName, all)},
		{"delete", 1, invoke(etcdpb.KV_DeleteRange_FullMethodName, &etcdpb.DeleteRangeRequest{Key: key})},
		{"Kubernetes' update", 1, invoke(etcdpb.KV_Txn_FullMethodName, &etcdpb.TxnRequest{Compare: absent, Success: []*etcdpb.RequestOp{put}, Failure: []*etcdpb.RequestOp{get}})},
		{"nested txn", 4, invoke(etcdpb.KV_Txn_FullMethodName, &etcdpb.TxnRequest{Success: []*etcdpb.RequestOp{inner}})},
		{"range stream", 3, func(ctx context.Context, c tenant) error {
			stream, err := etcdpb.NewKVClient(c.conn).RangeStream(ctx, all)
			for err == nil {
				_, err = stream.Recv()
			}
			return endOfStream(err)
		}},
		{"lock", 1, invoke(concurrencypb.Lock_Lock_FullMethodName, &concurrencypb.LockRequest{Name: []byte("a/lock"), Lease: lease})},
		{"unlock", 1, invoke(concurrencypb.Lock_Unlock_FullMethodName, &concurrencypb.UnlockRequest{Key: fmt.Appendf(nil, "a/lock/%x", lease)})},
		{"campaign", 1, func(ctx context.Context, c tenant) error {
			won, err := concurrencypb.NewElectionClient(c.conn).Campaign(ctx, &concurrencypb.CampaignRequest{Name: leader.Name, Lease: lease})
			leader.Rev = won.GetLeader().GetRev()
			return err
		}},
		{"proclaim", 1, invoke(concurrencypb.Election_Proclaim_FullMethodName, &concurrencypb.ProclaimRequest{Leader: leader})},
		{"leader", 1, invoke(concurrencypb.Election_Leader_FullMethodName, &concurrencypb.LeaderRequest{Name: leader.Name})},
		{"resign", 1, invoke(concurrencypb.Election_Resign_FullMethodName, &concurrencypb.ResignRequest{Leader: leader})},
		{"JSON", 3, func(_ context.Context, c tenant) error {
			response := c.json.send("/v3/kv/range", strings.NewReader(`{"key":"`+base64.StdEncoding.EncodeToString(large)+`"}`))
			switch body := string(succeed(io.ReadAll(response.Body))); {
			case response.StatusCode == http.StatusOK:
				return nil
			case response.StatusCode == http.StatusTooManyRequests && strings.Contains(body, `"error":"etcdserver: too many requests"`):
				return rpctypes.ErrGRPCRequestTooManyRequests
			default:
				return errors.New(body)
			}
		}},
	}
}

// ownRatedCalls has the calls of Kiloraft's own services.
func ownRatedCalls() []ratedCall {
	return []ratedCall{{"Cluster/Usage", 1, func(ctx context.Context, c tenant) error {
		return errorOf(pb.NewClusterClient(c.conn).Usage(ctx, &pb.UsageRequest{Prefix: []byte("a/")}))
	}}}
}

// The user app may use the prefix "a/", which lies in two shards. The user guest may not.
func TestRatesOnEveryPath(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n, ctx := startRatedNode(t), t.Context()
	for _, user := range []string{"app", "guest"} {
		n.users.addUser(user)
		n.users.grant(user, authpb.Permission_READWRITE, "own", "")
	}
	n.users.grant("app", authpb.Permission_READWRITE, "a/", "a0")
	n.users.enable()
	n.setRate("a/", "", limits.RateMax)
	n.setRate("a/z", "", limits.RateMax) // for its border
	app, guest := n.logIn("app"), n.logIn("guest")
	lease := succeed(app.native.Grant(ctx, time.Hour))
	native, etcd, own := nativeRatedCalls(), etcdRatedCalls(int64(lease.ID)), ownRatedCalls()

	for kind, calls := range map[string][]ratedCall{"native": native, "etcd": etcd, "own": own} {
		succeed(app.native.Put(ctx, []byte("a/large"), largeValue))
		before := n.counter("charged", "a/", "")
		for _, c := range calls {
			if err := c.call(ctx, guest); err == nil || !strings.Contains(err.Error(), "denied") {
				t.Errorf("%s %s without a right: %v", kind, c.name, err)
			}
			if err := c.call(ctx, app); err != nil {
				t.Errorf("%s %s: %v", kind, c.name, err)
			}
			after := n.counter("charged", "a/", "")
			if after-before != c.cost {
				t.Errorf("%s %s, once denied and once allowed, costs %d, want %d", kind, c.name, after-before, c.cost)
			}
			before = after
		}
	}
	n.expectChargedReservation(app)
	if t.Failed() {
		return // what follows would wait a minute for a bucket that is charged too much
	}

	// A put of 1 MiB closes a bucket of one token a second for a minute.
	n.setRate("a/", "", 1)
	written := succeed(app.native.Put(ctx, []byte("a/large"), make([]byte, 1<<20)))
	const says = `prefix "a/" is limited to 1 per second`
	// This page reaches a border, but the user can read nothing beyond it.
	_ = untilRefused(t, app.native, func(ctx context.Context) error {
		_, _, err := app.native.ScanPage(ctx, client.ScanOptions{Start: []byte("a/"), End: []byte("a/m"), Revision: written})
		return err
	})
	for _, c := range native {
		if err := untilRefused(t, app.native, func(ctx context.Context) error { return c.call(ctx, app) }); !strings.Contains(err.Error(), says) {
			t.Errorf("native %s: %v", c.name, err)
		}
	}
	for _, c := range etcd {
		if err := c.call(ctx, app); rpctypes.Error(err) != rpctypes.ErrTooManyRequests {
			t.Errorf("etcd %s: %v", c.name, err)
		}
	}
	for _, c := range own {
		if err := c.call(ctx, app); status.Code(err) != codes.ResourceExhausted || !errors.Is(api.Error(err), shard.ErrBusy) || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	succeed(app.native.Put(ctx, []byte("own"), nil))
	n.expectExemptions(app, guest, lease.ID)
	n.expectNamesOnlyForOperators()
}

// expectChargedReservation counts what lies between the second attempt of a transaction and its end.
func (n *ratedNode) expectChargedReservation(app tenant) {
	ctx, key, before := n.t.Context(), []byte("a/k"), 0
	succeed(app.native.Transact(ctx, func(tx *client.Tx) error {
		if tx.ReserveOnConflict(); tx.Attempt() == 3 {
			return nil
		}
		_, _ = tx.Get(key)
		succeed(app.native.Put(ctx, key, nil))
		before = n.counter("charged", "a/", "")
		return tx.Put(key, nil)
	}))
	if cost := n.counter("charged", "a/", "") - before; cost != 2 {
		n.t.Errorf("a commit, a reservation and its end cost %d, want 2", cost)
	}
}

// expectNamesOnlyForOperators reads /metrics with a certificate that names no user, then one that is not root, then root.
func (n *ratedNode) expectNamesOnlyForOperators() {
	named := func(c webClient) bool {
		return strings.Contains(c.expect("/metrics", "", http.StatusOK, "kiloraft_quotas_full"), `prefix="a/"`)
	}
	scraper := newWebClient(n.t, n.address, n.tlsConfig("client.client"))
	if named(scraper) {
		n.t.Error("a certificate without a user gets the limits")
	}
	n.users.addUser("client")
	if named(scraper) {
		n.t.Error("a user's certificate gets the limits")
	}
	asRoot := &etcdpb.AuthUserGrantRoleRequest{User: "client", Role: "root"}
	succeed(etcdpb.NewAuthClient(n.admin).UserGrantRole(n.t.Context(), asRoot))
	if !named(scraper) {
		n.t.Error("root's certificate gets no limits")
	}
	n.users.addUser("admin")
	if !named(n.web) {
		n.t.Error("an admin whose name is a user's gets no limits")
	}
}

func TestMetricsNameLimitsOnlyToRoot(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	conn := startServer(t)
	users, web := newNativeAdmin(t, conn), newWebClient(t, addressOf(conn), nil)
	succeed(pb.NewAdminClient(conn).SetLimit(t.Context(), &pb.SetLimitRequest{User: "tenant-b", Rate: new(uint64(1))}))
	users.addUser("app")
	users.enable()
	web.logIn("root", "root").expect("/metrics", "", http.StatusOK, `user="tenant-b"`)
	if text := web.logIn("app", "app").expect("/metrics", "", http.StatusOK, "kiloraft_quotas_full"); strings.Contains(text, "tenant-b") {
		t.Error("a user learns of another's limit")
	}
}

// The tenant of "a/" has a debt for a minute. Authentication is off, so everybody may read all keys.
func TestWideReadsPassATenantsDebt(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n := startRatedNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second) // the native client would wait until the debt is paid
	defer cancel()
	other, operator := n.connect(certs.Client), n.admin
	native, operatorsNative := n.openNative(certs.Client), n.openNative(certs.Admin)
	succeed(native.Put(ctx, []byte("a/large"), make([]byte, 1<<20)))
	var rate uint64
	closeBucket := func() { // a new rate also fills the bucket of wide ranges
		rate++
		n.setRate("a/", "", rate)
		succeed(native.Put(ctx, []byte("a/larger"), make([]byte, 4<<20)))
	}
	etcdRange := func(conn *grpc.ClientConn, start, end string) error {
		return rpctypes.Error(errorOf(etcdpb.NewKVClient(conn).Range(ctx, &etcdpb.RangeRequest{Key: []byte(start), RangeEnd: []byte(end)}, grpc.MaxCallRecvMsgSize(8<<20))))
	}
	countAll := func(ctx context.Context, c *client.Client) error { return errorOf(c.Count(ctx, nil, nil, 0)) }

	closeBucket()
	if err := countAll(ctx, native); err != nil {
		t.Errorf("a native count of all keys: %v", err)
	}
	for name, read := range map[string]func(*grpc.ClientConn) error{
		"etcd's range of all keys":     func(conn *grpc.ClientConn) error { return etcdRange(conn, "\x00", "\x00") },
		"etcd's range of one key more": func(conn *grpc.ClientConn) error { return etcdRange(conn, "a/", "a0\x00") },
	} {
		closeBucket()
		if err := read(other); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := read(other); err == nil || !strings.Contains(err.Error(), "too many requests") {
			t.Errorf("%s, in debt for its own response: %v", name, err)
		}
		if err := errors.Join(read(operator), countAll(ctx, operatorsNative)); err != nil {
			t.Errorf("%s, for an admin: %v", name, err)
		}
	}
	_ = untilRefused(t, native, func(ctx context.Context) error { return countAll(ctx, native) })
	if err := etcdRange(operator, "a/", "a0"); err != rpctypes.ErrTooManyRequests {
		t.Errorf("the prefix itself, for an admin: %v", err)
	}
	usage := &pb.UsageRequest{Prefix: []byte("a/")}
	succeed(pb.NewClusterClient(operator).Usage(ctx, usage))
	if _, err := pb.NewClusterClient(other).Usage(ctx, usage); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("the usage, for a caller that has all keys and is no operator: %v", err)
	}
}

// untilRefused cancels a call of a native client when it has been refused, and returns its error.
func untilRefused(t *testing.T, c *client.Client, call func(context.Context) error) error {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	before, ended := c.Router().Stats().RetriesBusy, make(chan error, 1)
	go func() { ended <- call(ctx) }()
	for ; c.Router().Stats().RetriesBusy == before; time.Sleep(time.Millisecond) {
		if len(ended) > 0 {
			t.Fatalf("a call ends without a refusal: %v", <-ended)
		}
	}
	cancel()
	return <-ended
}

// expectExemptions closes the bucket of the user app. That of "a/" is closed.
func (n *ratedNode) expectExemptions(app, guest tenant, lease client.LeaseID) {
	t, leases := n.t, etcdpb.NewLeaseClient(app.conn)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	second := succeed(app.native.Grant(ctx, time.Hour))
	n.setRate("", "app", 1)
	succeed(app.native.Put(ctx, []byte("own"), make([]byte, 1<<20)))
	succeed(guest.native.Put(ctx, []byte("own"), nil))
	if _, err := leases.LeaseGrant(ctx, &etcdpb.LeaseGrantRequest{TTL: 60}); rpctypes.Error(err) != rpctypes.ErrTooManyRequests {
		t.Errorf("etcd's grant: %v", err)
	}
	if err := untilRefused(t, app.native, func(ctx context.Context) error { return errorOf(app.native.Grant(ctx, time.Hour)) }); !strings.Contains(err.Error(), `user "app" is limited`) {
		t.Errorf("a native grant: %v", err)
	}

	succeed(pb.NewClusterClient(n.logIn("root").conn).Usage(ctx, &pb.UsageRequest{Prefix: []byte("a/")}))

	// A backup is exempt only for an admin.
	asBackup := n.openNative(certs.Client, append(login.New("app", "app").DialOptions(), api.ForBackup())...)
	_ = untilRefused(t, asBackup, func(ctx context.Context) error { return errorOf(asBackup.Get(ctx, []byte("own"))) })
	written := succeed(n.openNative(certs.Admin, api.ForBackup()).Put(ctx, []byte("a/k"), nil))

	watch := succeed(etcdpb.NewWatchClient(app.conn).Watch(ctx))
	create := &etcdpb.WatchCreateRequest{Key: []byte("a/k"), StartRevision: int64(written)}
	keepAlive := succeed(leases.LeaseKeepAlive(ctx))
	if err := errors.Join(watch.Send(&etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{CreateRequest: create}}),
		keepAlive.Send(&etcdpb.LeaseKeepAliveRequest{ID: int64(lease)})); err != nil {
		t.Fatal(err)
	}
	if created, event, kept := succeed(watch.Recv()), succeed(watch.Recv()), succeed(keepAlive.Recv()); created.Canceled || len(event.Events) != 1 || kept.TTL <= 0 {
		t.Errorf("a watch gets %v and %v, and a keep-alive %v", created, event, kept)
	}
	watcher := succeed(app.native.Watch(ctx, client.WatchOptions{Start: []byte("a/"), End: []byte("a0"), From: written}))
	defer watcher.Close()
	if events := succeed(watcher.Next()).Events; len(events) != 1 {
		t.Errorf("a native watch gets %v", events)
	}
	succeed(app.native.KeepAlive(ctx, lease))
	if err := app.native.Revoke(ctx, lease); err != nil {
		t.Error(err)
	}
	succeed(leases.LeaseRevoke(ctx, &etcdpb.LeaseRevokeRequest{ID: int64(second.ID)}))
}

// Events and the leases of nodes share one connection of etcd's client, as they do in Kubernetes, and a limit around both.
func TestEventFloodSparesLeases(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const events, rate, flooders, renewals = "/registry/events/", 50, 32, 200
	n, ctx := startRatedNode(t), t.Context()
	began := time.Now()
	n.setRate(events, "", rate)
	n.setRate("/registry/", "", 2*rate+renewals) // enough, unless refused events draw from it
	kv := clientv3.NewKVFromKVClient(etcdpb.NewKVClient(n.connect(certs.Client)), nil)
	var admitted, refused atomic.Int64
	var ended atomic.Bool
	var flood sync.WaitGroup
	for range flooders {
		flood.Go(func() {
			for !ended.Load() {
				switch _, err := kv.Put(ctx, events+"e", "v"); err {
				case nil:
					admitted.Add(1)
				case rpctypes.ErrTooManyRequests:
					refused.Add(1)
				default:
					t.Errorf("an event: %v", err)
					return
				}
			}
		})
	}
	for refused.Load() < 10*rate && !t.Failed() {
		time.Sleep(10 * time.Millisecond)
	}
	for i := range renewals {
		if _, err := kv.Put(ctx, fmt.Sprintf("/registry/leases/node-%d", i), "v"); err != nil {
			t.Errorf("a lease: %v", err)
		}
	}
	ended.Store(true)
	flood.Wait()

	seconds := time.Since(began).Seconds()
	if got := float64(admitted.Load()); got < rate || got > rate*(seconds+1) {
		t.Errorf("%v events have passed in %.1f s", got, seconds)
	}
	// In each second 100 refusals are prompt. Any further one takes its caller 100 ms.
	if got := float64(refused.Load()); got > 100*(seconds+2)+flooders*10*seconds {
		t.Errorf("%v events were refused in %.1f s", got, seconds)
	}
	listed := succeed(pb.NewClusterClient(n.admin).ListLimits(ctx, &pb.ListLimitsRequest{})).Limits
	if outer, inner := listed[0].Rate, listed[1].Rate; outer.GetBusiestNodePerSecond() == 0 || outer.GetRefusedPerSecond() > 0 || inner.GetRefusedPerSecond() == 0 {
		t.Errorf("the list of limits has %v", listed)
	}
	got := [...]int{n.counter("charged", events, ""), n.counter("refused", events, ""), n.counter("charged", "/registry/", ""), n.counter("refused", "/registry/", "")}
	if want := [...]int{int(admitted.Load()), int(refused.Load()), int(admitted.Load()) + renewals, 0}; got != want {
		t.Errorf("the metrics count %v, and the clients %v", got, want)
	}
}
