package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// renamed is a location under another name.
type renamed struct{ location.Location }

func (renamed) String() string { return "elsewhere" }

func TestStartIsRefusedWithTheCause(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	key := must(repository.ParseKey([]byte(strings.Repeat("0123456789abcdef", 4))))
	other := must(repository.ParseKey([]byte(strings.Repeat("fedcba9876543210", 4))))
	foreign, encrypted, readOnly, empty := locationtest.NewMemory(), locationtest.NewMemory(), h.files.Share(), locationtest.NewMemory()
	must(repository.Create(h.ctx, foreign, nil, shard.ClusterID{1}, time.Now()))
	must(repository.Create(h.ctx, encrypted, key, h.client.Cluster(), time.Now()))
	readOnly.Intercept(func(_ context.Context, op locationtest.Operation) error {
		if op.Kind == locationtest.Put {
			return syscall.EROFS
		}
		return nil
	})
	refused := func(l location.Location, key *repository.Key, want error, modes ...bool) {
		t.Helper()
		for _, once := range modes {
			if _, err := Run(h.ctx, h.config(func(cfg *Config) { cfg.Location, cfg.Key, cfg.Once = l, key, once })); !errors.Is(err, want) {
				t.Errorf("with Once %v: %v, want %v", once, err, want)
			}
		}
	}
	refused(foreign, nil, repository.ErrForeign, false, true)
	refused(encrypted, other, repository.ErrWrongKey, false, true)
	refused(readOnly, nil, syscall.EROFS, false, true)
	if b := must(h.admin.GetBackup(h.ctx, &pb.GetBackupRequest{})).Backup; b != nil {
		t.Errorf("a refused process has left the record {%v}", b)
	}

	h.start()
	h.awaitRestorable()
	refused(readOnly, nil, syscall.EROFS, false, true)
	refused(renamed{empty}, nil, ErrOtherLocation, false)
	refused(empty, nil, ErrChainMissing, false, true)
	if names := empty.Names(""); len(names) > 0 {
		t.Errorf("a location that looks unmounted has got %v", names)
	}
}

// scanWitness is a dialer that reports the scans which pass through it.
type scanWitness struct {
	router.Dialer
	saw func(scan shard.Command)
}

func (w scanWitness) Open(address string, h router.StreamHandler) router.Stream {
	return witnessedStream{w.Dialer.Open(address, h), w.saw}
}

type witnessedStream struct {
	router.Stream
	saw func(scan shard.Command)
}

func (s witnessedStream) Ready(fill func([]byte) []byte) {
	s.Stream.Ready(func(buffer []byte) []byte {
		frame := fill(buffer)
		_ = shard.DecodeRequests(frame, func(q shard.Request) { // fails for the handshake
			var c shard.Command
			if shard.DecodeCommand(q.Command, &c) == nil && c.Kind == shard.KindScan && c.Start[0] == shard.UserKeyspace {
				s.saw(c)
			}
		})
		return frame
	})
}

// The shard's last write is older than the backup. On a node that has not heard of the newest revision, its latest
// state would be of an earlier one. So each scan must name its revision.
func TestOnceCopiesRangesAtFreshRevisions(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.write(100)
	must(h.admin.AdvanceRevision(h.ctx, &pb.AdvanceRevisionRequest{Revision: 5000}))
	want := h.read(0)
	var scans, stale atomic.Int32
	dialer := router.NewGRPCDialer(nil)
	defer dialer.Close()
	witness := scanWitness{dialer, func(scan shard.Command) {
		if scans.Add(1); scan.Revision < want.revision {
			stale.Add(1)
		}
	}}
	witnessed := must(client.Open(h.ctx, client.Options{Endpoints: h.Endpoints, Dialer: witness}))
	defer witnessed.Close()
	result, err := Run(h.ctx, h.config(once, func(cfg *Config) { cfg.Client = witnessed }))
	if err != nil || result.Revision < want.revision || int(result.Keys) != len(want.keys) {
		t.Fatalf("%+v, %v; the cluster has %d keys at %d", result, err, len(want.keys), want.revision)
	}
	if scans.Load() == 0 || stale.Load() > 0 {
		t.Errorf("%d of %d scans name no fresh revision", stale.Load(), scans.Load())
	}
	if res := must(h.admin.GetBackup(h.ctx, &pb.GetBackupRequest{})); res.Version.GetCounter() != 0 {
		t.Errorf("the record was written: %v", res)
	}
	h.expectWhole()
}

// The continuous backup has stood still for longer than single ones are kept.
func TestOnceExpiresOldOnesAndSparesTheContinuousBackup(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	p := h.start()
	want := []repository.ChainID{repository.ChainID(h.awaitRestorable().Chain)}
	p.stop()
	record := must(h.admin.GetBackup(h.ctx, &pb.GetBackupRequest{})).Version.Counter
	for day := range 4 {
		h.write(20)
		result, err := Run(h.ctx, h.config(once, func(cfg *Config) {
			cfg.Keep = time.Nanosecond
		}))
		h.check(err)
		h.expect(string(result.Chain), h.read(result.Revision))
		if day >= 2 {
			want = append(want, result.Chain)
		}
	}
	var got []repository.ChainID
	for _, c := range h.survey().Chains {
		got = append(got, c.ID)
	}
	if now := must(h.admin.GetBackup(h.ctx, &pb.GetBackupRequest{})).Version.Counter; !slices.Equal(got, want) || now != record {
		t.Errorf("the chains are %v, want %v; the record's counter went from %d to %d", got, want, record, now)
	}
	h.start()
	if b := h.awaitRestorable(); b.Chain != string(want[0]) {
		t.Errorf("the continuous backup goes on with {%v}", b)
	}
}

func TestOnceMaySkipUsers(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	must(etcdpb.NewAuthClient(h.conn).RoleAdd(h.ctx, &etcdpb.AuthRoleAddRequest{Name: "reader"}))
	for roles, skip := range []bool{true, false} {
		result, err := Run(h.ctx, h.config(once, func(cfg *Config) { cfg.SkipUsers = skip }))
		h.check(err)
		plan, _, _ := h.restore(repository.Goal{Chain: result.Chain})
		noted := strings.Contains(fmt.Sprint(plan.Notes), "without users")
		if len(plan.Policy.Roles) != roles || noted != skip {
			t.Errorf("the roles are %v, want %d; the notes are %q", plan.Policy.Roles, roles, plan.Notes)
		}
	}
}

// unfinalized is a cluster of Kiloraft 0.14.0 that still runs at the version before.
type unfinalized struct{ pb.ClusterClient }

func (unfinalized) ListNodes(context.Context, *pb.ListNodesRequest, ...grpc.CallOption) (*pb.ListNodesResponse, error) {
	versions := &pb.ClusterVersions{Newest: 14, Minimum: 13, Active: 13}
	return &pb.ListNodesResponse{Nodes: []*pb.NodeInfo{{Id: 1, Live: true, ClusterVersions: versions}, {Id: 2}}}, nil
}

func TestRefusesAClusterBelowTheOldestVersion(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	for _, single := range []bool{false, true} {
		_, err := Run(h.ctx, h.config(func(cfg *Config) { cfg.Once, cfg.Cluster = single, unfinalized{cfg.Cluster} }))
		if err == nil || !strings.Contains(err.Error(), "a backup needs cluster version 14") ||
			!strings.Contains(err.Error(), "`kiloraft upgrade finalize`") {
			t.Errorf("single %v: %v", single, err)
		}
	}
}
