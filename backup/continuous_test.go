package backup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The cluster is empty at first, and its leaders change.
func TestBackupFollowsTheCluster(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{Nodes: 3, Shards: 4})
	p := h.start()
	h.expect(h.awaitRestorable().Chain, h.read(0))
	h.write(100)
	h.StopNode(0)
	h.write(100)
	h.set("kv.retention", "2h")
	must(etcdpb.NewAuthClient(h.conn).RoleAdd(h.ctx, &etcdpb.AuthRoleAddRequest{Name: "reader"}))
	b := h.awaitRestorable()
	plan, _, _ := h.restore(repository.Goal{Time: time.Unix(0, b.RestorableUnixNanos)})
	if plan.Revision != client.Revision(b.RestorableRevision) || plan.Settings["kv.retention"] != "2h" || plan.Policy.Role("reader") == nil || len(plan.Shards) != 4 {
		t.Errorf("the record is {%v}; its time restores revision %d with %+v", b, plan.Revision, plan.State)
	}

	newest := h.write(100)
	if result := p.stop(); result.Revision < newest || result.Stopped {
		t.Errorf("a shutdown after revision %d: %+v", newest, result)
	}
	h.awaitRecord("it is handed over", func(b *pb.Backup) bool { return b.Owner == "" && b.RestorableRevision >= uint64(newest) })
	h.expectWhole()
}

func TestIdleClusterGetsFewFiles(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	var ticks atomic.Int64
	h.start(func(cfg *Config) {
		cfg.Tuning.Interval, cfg.Tuning.IdleInterval, cfg.Tuning.Takeover = 5*time.Millisecond, time.Hour, 30*time.Millisecond
		cfg.now = func() time.Time { ticks.Add(1); return time.Now() }
	})
	h.awaitRecord("something is restorable", func(b *pb.Backup) bool { return b.RestorableRevision != 0 })
	files, until := h.files.Names(""), ticks.Load()+40
	clustertest.Eventually(t, "timestamps are taken", func() error {
		if ticks.Load() < until {
			return errors.New("too few")
		}
		return nil
	})
	if now := h.files.Names(""); !slices.Equal(now, files) {
		t.Errorf("the files were %v, and are %v", files, now)
	}
}

// The events of a lone write get a file before a timestamp has their revision, and state has no revision at all.
func TestLoneChangeIsRestorableByTimeAtOnce(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.start(func(cfg *Config) { cfg.Tuning.Interval, cfg.Tuning.IdleInterval = 300*time.Millisecond, time.Hour })
	h.awaitRecord("something is restorable", func(b *pb.Backup) bool { return b.RestorableRevision != 0 })
	time.Sleep(700 * time.Millisecond) // the next file is due at its first event
	newest := must(h.client.Put(h.ctx, []byte("lone"), nil))
	h.awaitRecord("the write is restorable", func(b *pb.Backup) bool { return b.RestorableRevision >= uint64(newest) })
	h.set("kv.retention", "2h")
	h.awaitRecord("the setting is restorable", func(b *pb.Backup) bool {
		plan, _, _ := h.restore(repository.Goal{Time: time.Unix(0, b.RestorableUnixNanos)})
		return plan.Settings["kv.retention"] == "2h"
	})
}

func TestStopEndsOwnerAndStandby(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	owner := h.start()
	h.awaitRestorable()
	var reads atomic.Int64
	standsBy := make(chan struct{})
	standby := h.start(func(cfg *Config) {
		connect(cfg, interceptedConn{h.conn, func(method string) error {
			if method == "GetBackup" && reads.Add(1) == 2 {
				close(standsBy)
			}
			return nil
		}})
	})
	<-standsBy
	must(h.admin.StopBackup(h.ctx, &pb.StopBackupRequest{}))
	if !owner.wait().Stopped || !standby.wait().Stopped {
		t.Errorf("the results are %+v and %+v", owner.result, standby.result)
	}
	if b := must(h.admin.GetBackup(h.ctx, &pb.GetBackupRequest{})).Backup; b != nil {
		t.Errorf("the record is back: {%v}", b)
	}
	h.start()
	h.expect(h.awaitRestorable().Chain, h.read(0))
}

// More events pile up than the process may hold.
func TestFailingLocationIsReportedAndOutlasted(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{Shards: 2})
	p := h.start(func(cfg *Config) { cfg.Tuning.WatchBytes = 4 << 10 })
	h.awaitRestorable()
	p.files.Intercept(func(context.Context, locationtest.Operation) error { return syscall.ENOSPC })
	first := h.write(1)
	h.write(500)
	b := h.awaitRecord("the cause is recorded", func(b *pb.Backup) bool { return strings.Contains(b.Trouble, "no space left") })
	if b.RestorableRevision >= uint64(first) || b.Position >= uint64(first) {
		t.Errorf("revision %d is in no file, and the record is {%v}", first, b)
	}
	p.files.Intercept(nil)
	h.awaitRestorable()
	h.awaitRecord("the trouble is over", func(b *pb.Backup) bool { return b.Trouble == "" })
	p.stop()
	h.expectWhole()
}

func TestRestorableWaitsForTheUsers(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	var refusals atomic.Int64
	var failing atomic.Bool
	h.start(func(cfg *Config) {
		connect(cfg, interceptedConn{h.conn, func(method string) error {
			if method == "ExportPolicy" && failing.Load() {
				refusals.Add(1)
				return errors.New("not now")
			}
			return nil
		}})
	})
	h.awaitRestorable()
	failing.Store(true)
	h.awaitRecord("the cause is recorded", func(b *pb.Backup) bool { return strings.Contains(b.Trouble, "users and roles: not now") })
	written := uint64(h.write(10))
	later := refusals.Load() + 3
	b := h.awaitRecord("the backup has tried again", func(*pb.Backup) bool { return refusals.Load() >= later })
	if b.Position >= written || b.RestorableRevision >= written {
		t.Errorf("the record is {%v}", b)
	}
	failing.Store(false)
	h.awaitRestorable()
}

func TestRateHoldsBackTheCopyAndNotTheEvents(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.write(300)
	p := h.start(func(cfg *Config) { cfg.Rate = 1 })
	h.awaitRecord("the copy has begun", func(b *pb.Backup) bool { return b.Copy.GetBytesDone() > 0 })
	written := uint64(h.write(300))
	if b := h.awaitRecord("the events are written", func(b *pb.Backup) bool { return b.Position >= written }); b.Copy == nil {
		t.Errorf("the record is {%v}", b)
	}
	p.stop()
}

func TestShutdownKeepsTheRangesOfACopy(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.write(300)
	var ranges atomic.Int64
	hangs := make(chan struct{})
	p := h.start(func(cfg *Config) {
		cfg.Location.(*locationtest.Memory).Intercept(func(ctx context.Context, op locationtest.Operation) error {
			if strings.Contains(op.Name, "/range-") && ranges.Add(1) == 3 {
				close(hangs)
				<-ctx.Done()
			}
			return nil
		})
	})
	<-hangs
	p.stop()
	h.write(100)
	var first atomic.Pointer[Progress]
	p = h.start(func(cfg *Config) { cfg.Progress = func(p Progress) { first.CompareAndSwap(nil, &p) } })
	h.awaitRestorable()
	p.stop()
	if done := first.Load().Bytes; done < 2*(7<<10) {
		t.Errorf("the copy goes on after %d bytes", done)
	}
	h.expectWhole()
}

func TestEventsCauseFullBackupsAndOldOnesExpire(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	p := h.start(func(cfg *Config) { cfg.Keep, cfg.Tuning.FullEventBytes = time.Nanosecond, 1 })
	h.awaitRestorable()
	first := h.survey().Windows()[0].First
	clustertest.Eventually(t, "the first full backup has expired", func() error {
		h.write(50)
		if w := h.survey().Windows(); len(w) != 1 || w[0].First == first {
			return errors.New("it is there")
		}
		return nil
	})
	p.stop()
	h.expectWhole()
}

// Each reading of the clock is followed by a write at once.
func TestNothingBegunAfterATimeIsRestored(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	var mu sync.Mutex
	next := map[int64]client.Revision{} // by time
	p := h.start(func(cfg *Config) {
		cfg.now = func() time.Time {
			mu.Lock()
			defer mu.Unlock()
			now := time.Now()
			next[now.UnixNano()], _ = h.client.Put(h.ctx, key(0), nil)
			return now
		}
	})
	at := h.awaitRestorable().RestorableUnixNanos
	p.stop()
	if plan, _, _ := h.restore(repository.Goal{Time: time.Unix(0, at)}); plan.Revision >= next[at] {
		t.Errorf("revision %d is restored; the write of %d began later", plan.Revision, next[at])
	}
}

// Only the files of events know these leases.
func TestLeasesSinceTheLastListing(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.start()
	h.awaitRestorable()
	for _, ttl := range []time.Duration{time.Hour, 2 * time.Hour} { // the ID is used again
		lease := must(h.client.Grant(h.ctx, ttl, client.WithLease(7)))
		revision := must(h.client.Put(h.ctx, key(0), nil, client.WithLease(lease.ID)))
		h.awaitRestorable()
		h.check(h.client.Revoke(h.ctx, lease.ID))
		if _, _, leases := h.restore(repository.Goal{Revision: revision}); !slices.Equal(leases, repository.Leases{{ID: 7, TTL: ttl}}) {
			t.Fatalf("the leases are %+v, want one with %v", leases, ttl)
		}
	}
}

func TestBackupWaitsForARestore(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	restore := must(h.admin.BeginRestore(h.ctx, &pb.BeginRestoreRequest{Identity: "test", Description: "nothing", Revision: 1000})).Restore
	h.start()
	if _, err := Run(h.ctx, h.config(once)); !errors.Is(err, ErrRestoring) || len(h.files.Names("")) > 0 {
		t.Errorf("a single backup: %v; the files are %v", err, h.files.Names(""))
	}
	must(h.admin.EndRestore(h.ctx, &pb.EndRestoreRequest{Id: restore.Id}))
	h.awaitRestorable()
	want := h.read(h.write(10))
	h.expect(h.awaitRestorable().Chain, want)
}

// A restore writes keys without events.
func TestRestoreBreaksTheChainOfAnEmptyCluster(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.start()
	old, before := h.awaitRestorable(), h.read(0)
	restore := must(h.admin.BeginRestore(h.ctx, &pb.BeginRestoreRequest{Identity: "test", Description: "one key", Revision: 1000})).Restore
	done := make(chan error, 1)
	h.client.Router().Restore(shard.RestoreID(restore.Id), shard.RestoreRows{}.Append(key(0), []byte("v"), 5, shard.KeyMeta{CreateRevision: 5, Version: 1}),
		time.Minute, func(err error) { done <- err })
	h.check(<-done)
	must(h.admin.EndRestore(h.ctx, &pb.EndRestoreRequest{Id: restore.Id}))
	h.expectNewChain(old, before, "has discarded events")
}
