package storage

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage/internal/disk"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// fullFS is a disk that is full while it holds the ballast and full is set.
type fullFS struct {
	*vfs.MemFS
	full atomic.Bool
}

func (d *fullFS) check(name string) error {
	if _, err := d.MemFS.Stat("store/" + disk.BallastFileName); d.full.Load() && err == nil {
		return &fs.PathError{Op: "write", Path: name, Err: syscall.ENOSPC}
	}
	return nil
}

func (d *fullFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := d.check(name); err != nil {
		return nil, err
	}
	f, err := d.MemFS.Create(name, c)
	return &fullFile{f, d, name}, err
}

func (d *fullFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.MemFS.ReuseForWrite(old, name, c)
	return &fullFile{f, d, name}, err
}

// setFree sets what the disk reports as its free space, of 1 GiB.
func (d *fullFS) setFree(n uint64) {
	d.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: n, TotalBytes: 1 << 30, UsedBytes: 1<<30 - n})
}

type fullFile struct {
	vfs.File
	disk *fullFS
	name string
}

// Write writes half of b on a full disk, as a file system may do.
func (f *fullFile) Write(b []byte) (int, error) {
	if err := f.disk.check(f.name); err != nil {
		n, _ := f.File.Write(b[:len(b)/2])
		return n, err
	}
	return f.File.Write(b)
}

// On a full disk the ballast makes room for a running store and for one that starts. Nothing that
// was committed is lost. With free space there is a ballast again.
func TestBallast(t *testing.T) {
	cputest.Long(t)
	mem := &fullFS{MemFS: vfs.NewMem()}
	mem.setFree(1 << 30)
	exists := func() bool {
		_, err := mem.MemFS.Stat("store/" + disk.BallastFileName)
		return err == nil
	}
	e := open(t, Config{FS: mem})
	e.RestoreBallast()
	if info, err := mem.MemFS.Stat("store/" + disk.BallastFileName); err != nil || info.Size() < int64(e.memtableBytes) {
		t.Fatalf("the ballast is smaller than a memtable: %v", err)
	}
	write := func(n int) {
		commitSync(t, e, func(b *Batch) {
			b.PutVersion(userKey(fmt.Sprint("key", n)), 1, VersionHeader{}, bytes.Repeat([]byte("v"), 100<<10))
		})
	}
	for n := range 4 {
		mem.full.Store(n%2 == 1)
		if n == 3 {
			closeEngine(t, e)
			e = open(t, Config{FS: mem})
		}
		write(n)
		if mem.full.Load() == exists() {
			t.Fatalf("write %d: the ballast exists: %v", n, exists())
		}
		mem.full.Store(false)
		mem.setFree(1 << 20)
		e.RestoreBallast()
		if n%2 == 1 && exists() {
			t.Error("the ballast was created on a disk that is nearly full")
		}
		mem.setFree(1 << 30)
		e.RestoreBallast()
	}
	closeEngine(t, e)
	e = open(t, Config{FS: mem})
	if rows := dump(t, e, userSpan("", "")); len(rows) != 4 {
		t.Errorf("%d of 4 keys are left", len(rows))
	}
}

// postponed is a log handler that reports postponed compactions.
type postponed struct {
	slog.Handler
	seen chan struct{}
}

func (p postponed) Enabled(context.Context, slog.Level) bool { return true }

func (p postponed) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "a compaction is postponed") {
		select {
		case p.seen <- struct{}{}:
		default:
		}
	}
	return nil
}

// On a disk that is nearly full, compactions take the ballast's space and are postponed after
// that. Flushes are not, and the engine goes on. With free space, a compaction gives back the space
// of what was deleted.
func TestCompactionsLeaveDiskSpace(t *testing.T) {
	cputest.Long(t)
	mem := &fullFS{MemFS: vfs.NewMem()}
	mem.setFree(1 << 30)
	log := postponed{slog.DiscardHandler, make(chan struct{}, 1)}
	e := open(t, Config{FS: mem, Logger: slog.New(log)})
	e.RestoreBallast()
	span := userSpan("a", "b")
	overwrite := func() {
		fill(t, e, span, 400, "old", 1000)
		mustFlush(t, e)
	}
	overwrite()
	mem.setFree(compactionReserveMemtables*e.memtableBytes - 1)
	overwrite()
	before, _ := e.SpanBytes(span)
	commit(t, e, func(b *Batch) { b.deleteRange(spanBounds(span)) })
	compacted := make(chan error, 1)
	go func() { compacted <- e.CompactReplica(context.Background(), testShard, span) }()
	<-log.seen
	if _, err := mem.MemFS.Stat("store/" + disk.BallastFileName); err == nil {
		t.Error("a compaction was postponed while there was a ballast")
	}
	if after, _ := e.SpanBytes(span); after < before {
		t.Errorf("a compaction on the full disk left %d of %d bytes", after, before)
	}
	mem.setFree(1 << 30)
	err := <-compacted
	if errors.Is(err, errDiskNearlyFull) { // the postponed one was this one
		err = e.CompactReplica(context.Background(), testShard, span)
	}
	if err != nil {
		t.Fatal(err)
	}
	if after, _ := e.SpanBytes(span); after > before/10 {
		t.Errorf("%d of %d bytes are left of a deleted span", after, before)
	}
}

// A small disk gets small memtables, so that what is kept free is a small part of it. Whatever the memory
// is, the memtables can be flushed on a disk that has just become full.
func TestMemtablesFitTheDisk(t *testing.T) {
	for _, c := range []struct{ memory, disk, want int64 }{
		{512 << 20, 0, 64 << 20}, {512 << 20, 1 << 40, 64 << 20}, {512 << 20, 320 << 20, 10 << 20}, {16 << 20, 1 << 40, 4 << 20}, {512 << 20, 1 << 20, 4 << 20},
	} {
		if got := serverOptions(c.memory, uint64(c.disk)).MemTableSize; got != uint64(c.want) {
			t.Errorf("memory %d, disk %d: memtables of %d bytes, want %d", c.memory, c.disk, got, c.want)
		}
	}
	for disk := uint64(1 << 30); disk < 1<<44; disk *= 2 {
		reserve := min(512<<20, disk/8) // the least one of package placement
		if got := diskReserveMemtables * serverOptions(64<<30, disk).MemTableSize; got > reserve {
			t.Errorf("disk %d: memtables need %d bytes, and only %d are kept free", disk, got, reserve)
		}
	}
}

// A key that was overwritten many times is found by its tables. Many small keys are not.
func TestLargestKeys(t *testing.T) {
	cputest.Long(t)
	t.Run("in tables", func(t *testing.T) { testLargestKeys(t, open(t, Config{InitialVersion: v3})) })
	t.Run("in blob files", func(t *testing.T) { testLargestKeys(t, open(t, Config{})) })
}

func testLargestKeys(t *testing.T, e *Engine) {
	fill(t, e, userSpan("a", "b"), 1000, "small", 5000)
	value := make([]byte, 1<<20)
	for i := range 40 {
		_, _ = rand.Read(value) // else it would be compressed
		commit(t, e, func(b *Batch) {
			b.PutVersion(userKey("large"), shard.Revision(i+1), VersionHeader{}, value)
		})
	}
	if err := e.CompactReplica(t.Context(), testShard, userSpan("", "")); err != nil {
		t.Fatal(err)
	}
	keys, err := e.LargestKeys(3)
	if err != nil || len(keys) != 1 || string(keys[0].Key) != string(userKey("large")) || keys[0].Bytes < 20<<20 {
		t.Errorf("%+v, %v", keys, err)
	}
}

func TestPacingEndsHalfwayToAStall(t *testing.T) {
	if stop := serverOptions(1<<30, 0).L0StopWritesThreshold; stop < 2*disk.UnpacedSublevels {
		t.Errorf("writes stop at %d sublevels, and compactions rest up to %d", stop, disk.UnpacedSublevels)
	}
}
