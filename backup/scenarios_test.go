package backup

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/node/offline"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The copy stands still in the middle of a file until that file's revision is compacted. Shards split meanwhile.
func TestCopyOutlastsRetention(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.set("kv.retention", "1s")
	h.write(300)
	var first sync.Once
	stands, goOn := make(chan struct{}), make(chan struct{})
	release := sync.OnceFunc(func() { close(goOn) })
	defer release()
	h.start(func(cfg *Config) {
		cfg.Tuning.FileBytes, cfg.Rate = 1<<20, 128<<10
		cfg.Progress = func(p Progress) {
			if p.Keys > 0 {
				first.Do(func() { close(stands); <-goOn })
			}
		}
	})
	<-stands
	must(h.admin.SplitShard(h.ctx, &pb.SplitShardRequest{Keys: [][]byte{key(2), key(4)}}))
	h.awaitCompacted(h.write(1))
	if b := h.awaitRecord("the copy is reported", func(b *pb.Backup) bool { return b.Copy.GetBytesDone() > 0 }); b.RestorableRevision != 0 {
		t.Fatalf("before the first full backup is complete the record is {%v}", b)
	}
	release()
	h.awaitRestorable()
	h.write(50)
	want := h.read(0)
	h.expect(h.awaitRestorable().Chain, want)
	if s := h.survey(); len(s.Chains) != 1 || len(h.files.Names(string(s.Chains[0].ID)+"/full/")) < 3 {
		t.Errorf("want one chain, and a second range after the compaction: %v", h.files.Names(""))
	}
}

// The owner hangs in a write, and does not reach the cluster. When it wakes up, the standby has taken over.
func TestTwoWriters(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{Shards: 4})
	h.write(100)
	var frozen sync.RWMutex
	wait := func() error { frozen.RLock(); defer frozen.RUnlock(); return nil }
	first := h.start(func(cfg *Config) {
		cfg.Owner = "first"
		connect(cfg, interceptedConn{h.conn, func(string) error { return wait() }})
	})
	h.awaitRestorable()

	hangs := make(chan struct{})
	freeze := sync.OnceFunc(func() { frozen.Lock(); close(hangs) })
	first.files.Intercept(func(context.Context, locationtest.Operation) error { freeze(); return wait() })
	h.write(50)
	<-hangs
	thaw := sync.OnceFunc(frozen.Unlock)
	defer thaw()
	second := h.start(impatient, func(cfg *Config) { cfg.Owner = "second" })
	h.write(50)
	if b := h.awaitRestorable(); !strings.HasPrefix(b.Owner, "second") {
		t.Errorf("the owner is %q", b.Owner)
	}
	thaw()
	h.write(50)
	h.awaitRestorable()

	// The first one stands by now, and would wait for an hour if the second did not hand over.
	second.stop()
	h.write(50)
	if b := h.awaitRestorable(); !strings.HasPrefix(b.Owner, "first") {
		t.Errorf("after the handover the owner is %q", b.Owner)
	}
	first.stop()
	h.expectWhole()
}

// Each process gets one more file written than the one before, from the first file of the repository to the end of a full backup.
func TestKilledAtEveryFile(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{Shards: 2})
	h.write(100)
	hasty := func(cfg *Config) { cfg.Tuning.Takeover, cfg.Tuning.FullInterval = time.Millisecond, time.Hour }
	for files, complete := 1, false; !complete; files++ {
		p := h.start(hasty, func(cfg *Config) { cfg.Location.(*locationtest.Memory).KillAfter(files) })
		h.write(10)
		<-p.files.Killed()
		p.kill()
		h.verify()
		b := must(h.admin.GetBackup(h.ctx, &pb.GetBackupRequest{})).Backup
		if complete = b.GetRestorableRevision() != 0; complete {
			h.expect(b.Chain, h.read(client.Revision(b.RestorableRevision)))
		}
	}
	p := h.start(hasty)
	h.write(10)
	h.awaitRestorable()
	p.stop()
	h.expectWhole()
}

func TestHoleBeforeTail(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{Shards: 2})
	p := h.start()
	events := h.awaitRestorable().Chain + "/events/"
	before := h.files.Names(events)
	h.write(30)
	h.awaitRestorable()
	hole := slices.DeleteFunc(h.files.Names(events), func(name string) bool { return slices.Contains(before, name) })
	h.write(30)
	p.stop()
	for _, name := range hole {
		h.files.Remove(name)
	}
	// The hole lies in the last page. An earlier one is left to the audit.
	p = h.start(func(cfg *Config) { cfg.Location = h.files.Share() })
	h.awaitRestorable()
	p.stop()
	h.expectWhole()
}

// expectNewChain waits for the chain after a broken one. Both must restore what the cluster had.
func (h *harness) expectNewChain(old *pb.Backup, before snapshot, cause string) {
	h.t.Helper()
	b := h.awaitRestorable()
	if b.Chain == old.Chain || !strings.Contains(b.Trouble, cause) {
		h.t.Fatalf("after chain %s the record is {%v}; want a new chain because of %q", old.Chain, b, cause)
	}
	h.expect(old.Chain, before)
	h.write(20)
	after := h.read(0)
	h.expect(h.awaitRestorable().Chain, after)
}

func TestHoldRunsOut(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	h.set("kv.retention", "1s")
	h.write(50)
	p := h.start()
	h.awaitRestorable()
	p.stop()
	old, before := h.awaitRecord("it exists", func(*pb.Backup) bool { return true }), h.read(0)
	h.set("backup.hold", "0")
	h.awaitCompacted(h.write(50))
	p = h.start()
	h.expectNewChain(old, before, "has discarded events")

	p.stop()
	h.start()
	if b := h.awaitRestorable(); !strings.Contains(b.Trouble, "has discarded events") {
		t.Errorf("the next owner has forgotten the cause: {%v}", b)
	}
}

// recoverShard does to the user shard of a stopped node what `kiloraft debug recover` does.
func (h *harness) recoverShard() {
	environment, done := prod.New(), make(chan struct{})
	engine := must(storage.Open(storage.Config{Dir: h.store, Env: environment, Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }}))
	plans := slices.DeleteFunc(must(offline.PlanRecovery(engine, environment, nil)), func(p offline.Recovery) bool { return p.Before.ID == shard.MetaID })
	h.check(offline.Recover(engine, plans, func() { close(done) }))
	<-done
	environment.Close()
	h.check(engine.Close())
}

func TestRecoveryBreaksChain(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	for _, during := range []string{"while it runs", "while none runs"} {
		t.Run(during, func(t *testing.T) {
			t.Parallel()
			h := newHarness(t, clustertest.Config{})
			p := h.start(func(cfg *Config) { cfg.Tuning.Interval = 10 * time.Millisecond })
			h.awaitRestorable()
			before := h.read(h.write(50))
			old := h.awaitRestorable()
			if during == "while none runs" {
				p.stop()
			}
			h.StopNode(0)
			h.recoverShard()
			h.StartNode(0)
			h.write(10)
			if during == "while none runs" {
				h.start()
			}
			h.expectNewChain(old, before, "was recovered")
		})
	}
}

// afterListing calls a function before it returns a list of shards.
type afterListing struct {
	pb.ClusterClient
	call func()
}

func (c afterListing) ListShards(
	ctx context.Context, q *pb.ListShardsRequest, options ...grpc.CallOption,
) (*pb.ListShardsResponse, error) {
	res, err := c.ClusterClient.ListShards(ctx, q, options...)
	if err == nil {
		c.call()
	}
	return res, err
}

func TestRecoveryRightAfterAListingBreaksChain(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	const interval = 200 * time.Millisecond
	const stall = (stallIntervals + 1) * interval
	var armed atomic.Bool
	listed, stopped := make(chan struct{}), make(chan struct{})
	h.start(func(cfg *Config) {
		cfg.Tuning.Interval = interval
		cfg.Cluster = afterListing{cfg.Cluster, func() {
			if armed.Swap(false) {
				close(listed)
				<-stopped
			}
		}}
	})
	h.awaitRestorable()
	before := h.read(h.write(50))
	old := h.awaitRestorable()

	h.StopNode(0) // a harmless outage, after which the shards are listed
	time.Sleep(stall)
	armed.Store(true)
	h.StartNode(0)
	select {
	case <-listed:
	case <-h.ctx.Done():
		t.Fatal("the shards were not listed")
	}
	h.StopNode(0)
	close(stopped)
	h.recoverShard()
	time.Sleep(stall)
	h.StartNode(0)
	h.write(10)
	h.expectNewChain(old, before, "was recovered")
}

// The cluster loses writes that the backup has. Then it allocates their revisions again, before a process sees it.
func TestClusterFromDiskImage(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{})
	p := h.start()
	h.write(20)
	h.awaitRestorable()
	p.stop()
	h.StopNode(0)
	image := t.TempDir()
	h.check(os.CopyFS(image, os.DirFS(h.store)))
	h.StartNode(0)

	h.write(1)
	p = h.start()
	before := h.read(h.write(50))
	old := h.awaitRestorable()
	p.kill()
	h.StopNode(0)
	h.check(os.RemoveAll(h.store))
	h.check(os.CopyFS(h.store, os.DirFS(image)))
	h.StartNode(0)
	h.client = h.Client()
	for h.write(100) <= client.Revision(old.Position) {
	}
	h.start()
	h.expectNewChain(old, before, "was rolled back")
}

func TestHugeRevision(t *testing.T) {
	t.Parallel()
	h := newHarness(t, clustertest.Config{Shards: 2})
	p := h.start(func(cfg *Config) { cfg.Tuning.WatchBytes = 4 << 10 })
	chain := h.awaitRestorable().Chain
	lease := must(h.client.Grant(h.ctx, time.Hour))
	h.write(5)
	revision, err := h.client.Transact(h.ctx, func(tx *client.Tx) error {
		for n := range 100 {
			tx.Put(key(n), fmt.Appendf(nil, "%1000d", n), client.WithLease(lease.ID))
		}
		return nil
	})
	h.check(err)
	h.write(5)
	p.stop()
	if names := h.files.Names(chain + "/overflow/"); len(names) < 2 {
		t.Errorf("the overflow files are %v", names)
	}
	h.expect(chain, h.read(revision-1))
	h.expect(chain, h.read(revision))
	h.expectWhole()
}

func TestCarriesALongBatchWhole(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{Shards: 4})
	h.write(10)
	h.start()
	h.awaitRestorable()
	var puts []client.BatchOp
	for i := range shard.BatchListMax {
		puts = append(puts, client.PutOp(key(i), make([]byte, 350)))
	}
	revision := must(h.client.Batch(h.ctx, client.BatchRequest{Then: puts})).Revision
	h.write(1)
	chain := h.awaitRestorable().Chain
	h.expect(chain, h.read(revision-1))
	h.expect(chain, h.read(revision))
}

func TestCarriesAppends(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	h := newHarness(t, clustertest.Config{Shards: 4})
	appends := client.BatchRequest{Then: []client.BatchOp{client.AppendOp([]byte("o/"), nil, []byte("v")),
		client.AppendOp([]byte("\xf0o/"), nil, []byte("w"))}}
	must(h.client.Batch(h.ctx, appends)) // for the full copy
	h.start()
	h.awaitRestorable()
	revision := must(h.client.Batch(h.ctx, appends)).Revision
	h.write(1)
	h.expect(h.awaitRestorable().Chain, h.read(revision))
}
