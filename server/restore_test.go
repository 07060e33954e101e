package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/rpc/await"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// restoreTarget is a new cluster of one node. Its router and catalog have the role of a node, so a test can leave what a node
// would have left that failed in the middle of a call.
type restoreTarget struct {
	t       testing.TB
	ctx     context.Context
	conn    *grpc.ClientConn
	admin   pb.AdminClient
	client  *client.Client
	router  *router.Router
	catalog *catalog.Catalog
}

// testRestore has the threshold of beginRequest.
var testRestore = shard.Restore{ID: 7, Threshold: 1000}

func beginRequest(identity string) *pb.BeginRestoreRequest {
	return &pb.BeginRestoreRequest{Identity: identity, Description: "backup " + identity, Command: "kiloraft restore --from " + identity, Revision: uint64(testRestore.Threshold)}
}

// newRestoreTarget returns while the cluster is still dividing its keys into shards.
func newRestoreTarget(t testing.TB, shards uint32) *restoreTarget {
	config, ready := testConfig(t), make(chan struct{})
	config.Ready = func(storage.Identity) { close(ready) }
	runServer(t, config)
	x := &restoreTarget{t: t, ctx: t.Context()}
	waittest.Until(x.t, "the cluster is founded", func() bool {
		_, err := pb.NewAdminClient(dial(t, config.Listen, insecure.NewCredentials())).Init(x.ctx, &pb.InitRequest{Shards: shards})
		return err == nil
	})
	<-ready
	environment := prod.New()
	x.router = router.New(router.Config{Env: environment, Dialer: router.NewGRPCDialer(insecure.NewCredentials(), grpc.WithStreamInterceptor(asNode)),
		Endpoints: []string{config.Listen}, Logger: config.Logger, Timeout: time.Minute, RestoringIsFinal: true})
	t.Cleanup(func() { x.router.Close(); environment.Close() })
	x.conn = dial(t, config.Listen, insecure.NewCredentials(), api.DialOptions()...)
	x.admin, x.client, x.catalog = pb.NewAdminClient(x.conn), client.FromRouter(x.router), catalog.New(x.router, environment, environment.NewQueue("catalog"))
	return x
}

func (x *restoreTarget) wait(start func(done func(error))) {
	x.t.Helper()
	outcome := make(chan error, 1)
	start(func(err error) { outcome <- err })
	if err := <-outcome; err != nil {
		x.t.Fatal(err)
	}
}

func (x *restoreTarget) status() *pb.StatusResponse {
	return succeed(pb.NewClusterClient(x.conn).Status(x.ctx, &pb.StatusRequest{}))
}

func (x *restoreTarget) splitAt(key string) {
	succeed(x.admin.SplitShard(x.ctx, &pb.SplitShardRequest{Keys: [][]byte{[]byte(key)}}))
}

func (x *restoreTarget) phase() string {
	return succeed(x.admin.GetRestore(x.ctx, &pb.GetRestoreRequest{})).Restore.GetPhase()
}

// record writes the record of testRestore, with the identity "a".
func (x *restoreTarget) record(phase catalog.RestorePhase) {
	succeed(await.Result(x.ctx, func(done func(catalog.RestoreRecord, error)) {
		x.catalog.ChangeRestore(func(r *catalog.RestoreRecord) error {
			*r = catalog.RestoreRecord{Phase: phase, Restore: testRestore, Identity: "a"}
			return nil
		}, done)
	}))
}

func (x *restoreTarget) write(id shard.RestoreID, key string, lease shard.LeaseID) {
	rows := shard.RestoreRows(nil).Append([]byte(key), []byte("old"), 5, shard.KeyMeta{CreateRevision: 5, Version: 1, Lease: lease})
	x.wait(func(done func(error)) { x.router.Restore(id, rows, 0, done) })
}

func (x *restoreTarget) expectRefusal(err error, texts ...string) {
	x.t.Helper()
	for _, text := range texts {
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), text) {
			x.t.Errorf("%v, want a refusal with %q", err, text)
		}
	}
}

func (x *restoreTarget) expectServing() {
	x.t.Helper()
	for _, key := range []string{"a", "z"} {
		succeed(x.client.Put(x.ctx, []byte(key), nil, client.WithLease(succeed(x.client.Grant(x.ctx, time.Hour)).ID)))
	}
	succeed(etcdpb.NewAuthClient(x.conn).RoleAdd(x.ctx, &etcdpb.AuthRoleAddRequest{Name: "late"}))
}

var leftOfM = shard.Span{Start: shard.UserSpan().Start, End: shard.UserKey([]byte("m"))}

func TestRestoreTwice(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	x := newRestoreTarget(t, 24)
	if _, err := x.client.Get(x.ctx, []byte("a")); !errors.Is(err, client.ErrNotFound) {
		t.Fatal(err)
	}
	dryRun := beginRequest("a")
	dryRun.DryRun = true
	if succeed(x.admin.BeginRestore(x.ctx, dryRun)); x.phase() != "" {
		t.Fatal("a dry run has left a record")
	}
	first := succeed(x.admin.BeginRestore(x.ctx, beginRequest("a")))
	id := first.Restore.Id
	waittest.Until(x.t, "all shards exist", func() bool { return x.status().Shards == 25 })
	for key := range 256 {
		if _, err := x.client.Get(x.ctx, []byte{byte(key)}); !errors.Is(err, shard.ErrRestoring) {
			t.Fatalf("key %d: %v", key, err)
		}
	}
	ahead := &pb.RestoreProgress{StepNumber: 2, AcknowledgedKey: []byte("secret")}
	for _, p := range []*pb.RestoreProgress{ahead, {StepNumber: 2, AcknowledgedKey: []byte("a")}, {StepNumber: 1, AcknowledgedKey: []byte("z")}} {
		succeed(x.admin.UpdateRestore(x.ctx, &pb.UpdateRestoreRequest{Id: id, Progress: p}))
	}
	if s := x.status(); s.Healthy || s.Backup.Restore.Id != 0 || strings.Contains(s.String(), "secret") || !strings.Contains(s.String(), "kiloraft restore --from a") {
		t.Errorf("%v", s)
	}

	_, err := x.admin.BeginRestore(x.ctx, beginRequest("b"))
	x.expectRefusal(err, "being restored from backup a", "`kiloraft restore --from a`")
	_, err = x.admin.EndRestore(x.ctx, &pb.EndRestoreRequest{Id: id + 1})
	x.expectRefusal(err, "has not begun")
	later := beginRequest("a")
	later.Revision++
	again := succeed(x.admin.BeginRestore(x.ctx, later))
	if r := again.Restore; first.Resumed || !again.Resumed || r.Id != id || r.Revision != first.Restore.Revision || !proto.Equal(r.Progress, ahead) {
		t.Errorf("%v, and then %v", first, again)
	}

	x.write(shard.RestoreID(id), "k", 0)
	for range 2 {
		succeed(x.admin.EndRestore(x.ctx, &pb.EndRestoreRequest{Id: id}))
	}
	_, err = x.admin.BeginRestore(x.ctx, beginRequest("a"))
	x.expectRefusal(err, "is not empty", "restored from backup a")
	_, err = x.admin.ImportPolicy(x.ctx, &pb.ImportPolicyRequest{RestoreId: id})
	x.expectRefusal(err, "has ended")
	_, err = x.admin.ImportLeases(x.ctx, &pb.ImportLeasesRequest{RestoreId: id})
	x.expectRefusal(err, "has ended")
	if s := x.status(); !s.Healthy || s.Backup.Restore != nil || s.Revision <= first.Restore.Revision || string(succeed(x.client.Get(x.ctx, []byte("k"))).Value) != "old" {
		t.Errorf("%v", s)
	}
	x.expectServing()
}

func TestRestoreRefusesAUsedCluster(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	for evidence, use := range map[string]func(*restoreTarget){
		"written to": func(x *restoreTarget) {
			succeed(x.client.Put(x.ctx, []byte("z"), nil))
			succeed(x.client.Delete(x.ctx, []byte("z")))
		},
		"a lease": func(x *restoreTarget) { succeed(x.client.Grant(x.ctx, time.Hour)) },
		"1 role": func(x *restoreTarget) {
			succeed(etcdpb.NewAuthClient(x.conn).RoleAdd(x.ctx, &etcdpb.AuthRoleAddRequest{Name: "early"}))
		},
	} {
		t.Run(evidence, func(t *testing.T) {
			t.Parallel()
			x := newRestoreTarget(t, 1)
			x.splitAt("m")
			use(x)
			_, err := x.admin.BeginRestore(x.ctx, beginRequest("a"))
			x.expectRefusal(err, "is not empty", evidence, "new cluster")
			if record := succeed(await.Result(x.ctx, x.catalog.ReadRestore)); record.ID != 0 {
				t.Errorf("the refusal has written %+v", record)
			}

			// The use came after the check, and the node that began the restore has failed after the first shard.
			x.wait(func(done func(error)) { x.router.BeginRestore(testRestore, leftOfM, 0, done) })
			if s := x.status(); s.Healthy || !s.Backup.RestoreLost {
				t.Errorf("a shard restores without a record: %v", s)
			}
			x.record(catalog.RestoreBeginning)
			waittest.Until(x.t, "the restore is taken back", func() bool { return x.phase() == "" })
			if s := x.status(); !s.Healthy || s.Revision >= uint64(testRestore.Threshold) {
				t.Errorf("%v", s)
			}
			x.expectServing()
		})
	}
}

func TestKilledBetweenEnds(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	// A record that says "loading" after a shard has ended is what a recovery of the meta shard may leave.
	for _, phase := range []catalog.RestorePhase{catalog.RestoreEnding, catalog.RestoreLoading} {
		t.Run(phase.String(), func(t *testing.T) {
			t.Parallel()
			x := newRestoreTarget(t, 1)
			x.splitAt("m")
			x.record(catalog.RestoreBeginning)
			succeed(x.admin.BeginRestore(x.ctx, beginRequest("a")))
			x.write(testRestore.ID, "y", 0)
			x.wait(func(done func(error)) { x.router.EndRestore(testRestore.ID, leftOfM, 0, done) })
			x.record(phase)
			if phase == catalog.RestoreLoading {
				if r := succeed(x.admin.BeginRestore(x.ctx, beginRequest("a"))).Restore; r.Phase != "ending" {
					t.Errorf("%v", r)
				}
			}
			waittest.Until(x.t, "the node ends the restore", func() bool { return x.phase() == "finished" })
			succeed(x.client.Get(x.ctx, []byte("y")))
			x.expectServing()
		})
	}
}

func TestLeasesAndUsersDuringARestore(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	x := newRestoreTarget(t, 1)
	id := succeed(x.admin.BeginRestore(x.ctx, beginRequest("a"))).Restore.Id
	if _, err := x.client.Grant(x.ctx, time.Hour); !errors.Is(err, shard.ErrRestoring) {
		t.Errorf("an early grant: %v", err)
	}
	if _, err := etcdpb.NewAuthClient(x.conn).RoleAdd(x.ctx, &etcdpb.AuthRoleAddRequest{Name: "early"}); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("an early role: %v", err)
	}
	if err := x.client.Compact(x.ctx, testRestore.Threshold+1); !errors.Is(err, client.ErrCompacted) {
		t.Errorf("an early compaction: %v", err)
	}

	var leases []*pb.GrantedLease
	for i := range uint64(2500) {
		leases = append(leases, &pb.GrantedLease{Id: i + 1, TtlNanos: int64(time.Hour), Owner: fmt.Sprint("user", i%3)})
	}
	source := &auth.Policy{}
	succeed(0, errors.Join(source.AddUser(auth.Root, succeed(bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)), false), source.GrantRole(auth.Root, auth.Root)))
	succeed(0, source.Enable([]byte(strings.Repeat("k", auth.TokenKeyBytes))))
	exported := succeed(source.Export())
	x.write(shard.RestoreID(id), "leased", 9)
	for range 2 {
		succeed(x.admin.ImportLeases(x.ctx, &pb.ImportLeasesRequest{RestoreId: id, Leases: leases}))
		succeed(x.admin.ImportPolicy(x.ctx, &pb.ImportPolicyRequest{RestoreId: id, Policy: exported}))
	}
	_, err := x.admin.ImportLeases(x.ctx, &pb.ImportLeasesRequest{RestoreId: id, Leases: []*pb.GrantedLease{{TtlNanos: 1}}})
	x.expectRefusal(err, "has no ID")
	_, err = x.admin.ImportPolicy(x.ctx, &pb.ImportPolicyRequest{RestoreId: id, Policy: exported[:9]})
	x.expectRefusal(err, "is not an export")
	succeed(x.admin.EndRestore(x.ctx, &pb.EndRestoreRequest{Id: id}))

	token := succeed(etcdpb.NewAuthClient(x.conn).Authenticate(x.ctx, &etcdpb.AuthenticateRequest{Name: auth.Root, Password: "secret"})).Token
	asRoot := metadata.AppendToOutgoingContext(x.ctx, "token", token)
	if _, err := x.admin.ExportLeases(x.ctx, &pb.ExportLeasesRequest{}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("an export of leases without a user: %v", err)
	}
	if got := succeed(x.admin.ExportLeases(asRoot, &pb.ExportLeasesRequest{})); !proto.Equal(got, &pb.ExportLeasesResponse{Leases: leases}) {
		t.Errorf("%d leases, and then %d", len(got.Leases), got.NextId)
	}
	ids := []uint64{9999, 9}
	for _, l := range leases[7:] {
		ids = append(ids, l.Id)
	}
	if some := succeed(x.admin.ExportLeases(asRoot, &pb.ExportLeasesRequest{Ids: ids})); !proto.Equal(some, &pb.ExportLeasesResponse{Leases: leases[7:]}) {
		t.Errorf("%d leases by their IDs", len(some.Leases))
	}
	succeed(0, x.client.Revoke(x.ctx, 9))
	if _, err := x.client.Get(x.ctx, []byte("leased")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("the key of a revoked lease: %v", err)
	}

	if _, err := x.admin.ExportPolicy(x.ctx, &pb.ExportPolicyRequest{}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("an export without a user: %v", err)
	}
	got := succeed(x.admin.ExportPolicy(asRoot, &pb.ExportPolicyRequest{})).Policy
	stored := succeed(auth.DecodeExport(got)).TokenKey
	record := succeed(await.Result(x.ctx, func(done func(*catalog.PolicyRecord, error)) {
		x.catalog.ReadPolicy(&catalog.PolicyRecord{}, time.Minute, done)
	}))
	if key := string(record.Policy.TokenKey); string(got) != string(exported) || key == string(stored) || key == string(source.TokenKey) {
		t.Errorf("the export %x has become %x, with the token key %x", exported, got, key)
	}
}

// BenchmarkImportLeases grants 10,000 leases in each operation.
func BenchmarkImportLeases(b *testing.B) {
	x := newRestoreTarget(b, 1)
	q := &pb.ImportLeasesRequest{RestoreId: succeed(x.admin.BeginRestore(x.ctx, beginRequest("a"))).Restore.Id}
	for id := uint64(1); b.Loop(); q.Leases = nil {
		for ; len(q.Leases) < shard.LeaseIDsMax; id++ {
			q.Leases = append(q.Leases, &pb.GrantedLease{Id: id, TtlNanos: int64(time.Hour)})
		}
		succeed(x.admin.ImportLeases(x.ctx, q))
	}
}
