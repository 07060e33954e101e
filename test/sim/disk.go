package sim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/encryption"
)

// Disk is the in-memory disk of one node. It outlives the node's incarnations.
//
// A crash keeps exactly what was synced. The disk never keeps a random part of the rest: Pebble's
// writes are not ordered with the simulation's steps, so a run could not be repeated. Instead the
// nemesis syncs stores at random moments, which keeps some prefix of what was committed.
type Disk struct {
	mem  *vfs.MemFS
	key  *encryption.Key // of the files in mem; nil: they are plain
	fs   *diskFS         // of the current incarnation
	full *atomic.Bool    // it reports that it is nearly full
	free *atomic.Uint64  // the free bytes that it reports otherwise; 0: all
	size *atomic.Uint64  // that it reports with free; 0: diskBytes
}

// NewDisk returns an empty disk.
func NewDisk() *Disk { return newDisk(nil) }

// diskKeyOf returns the key of the node with an index. Every other node is encrypted, and the seed decides which.
// That draws no random number, so a run has the same trace with and without encryption.
func diskKeyOf(seed uint64, node int) *encryption.Key {
	if (seed+uint64(node))%2 == 0 {
		return nil
	}
	var files atomic.Uint64
	return encryption.NewSimulatedKey([32]byte{byte(node)}, func() (salt [32]byte) {
		binary.BigEndian.PutUint64(salt[:], files.Add(1))
		return salt
	})
}

// newDisk returns an empty disk that encrypts with a key. It does so below the injected failures: Pebble's own
// goroutine syncs the header of a log, so the seed would not decide whether that fails.
func newDisk(key *encryption.Key) *Disk {
	d := &Disk{key: key, full: new(atomic.Bool), free: new(atomic.Uint64), size: new(atomic.Uint64)}
	d.replace(vfs.NewCrashableMem())
	return d
}

func (d *Disk) replace(mem *vfs.MemFS) {
	if d.fs != nil {
		d.fs.fault.Store(nil)
	}
	d.mem, d.fs = mem, &diskFS{FS: encryption.Wrap(mem, d.key), full: d.full, free: d.free, size: d.size}
}

// FS returns the file system of the current incarnation.
func (d *Disk) FS() vfs.FS { return d.fs }

// DropUnsynced drops everything that was not synced, and heals an injected failure. A file system
// that FS returned earlier stays usable, because the old incarnation is closed later, but its
// writes and locks have no effect any more.
func (d *Disk) DropUnsynced() { d.replace(d.mem.CrashClone(vfs.CrashCloneCfg{})) }

// KeepUnsynced drops only the file locks.
func (d *Disk) KeepUnsynced() {
	d.replace(d.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))}))
}

// diskFault is an injected disk failure.
//
// The seed must decide when a disk fails, but Pebble writes its log from a goroutine of its own, at
// any time. So writes of the log never fail. Its syncs do, as when a page cache reports a failed
// write late, and only in the steps that sync the store. Table files are written only while a step
// waits for a flush, an ingest or a compaction, so they may fail at any time.
//
// After the first failure all of these fail until the node is restarted, as on a broken or full
// disk. So Pebble's own retries change nothing.
type diskFault struct {
	tables  bool // table files and the MANIFEST fail first; otherwise the log
	sync    bool // syncs fail first; otherwise writes. Always set for the log.
	err     error
	syncing atomic.Bool // a step is waiting for a sync
	failed  atomic.Bool
}

// hits reports whether a write or a sync of a file fails now.
func (f *diskFault) hits(name string, sync bool) bool {
	if strings.HasSuffix(name, ".log") {
		return sync && f.syncing.Load() && (!f.tables || f.failed.Load())
	}
	table := strings.HasSuffix(name, ".sst") || strings.HasPrefix(name, "MANIFEST")
	return f.failed.Load() || f.tables && table && sync == f.sync
}

func (f *diskFault) String() string {
	files, calls := "the log", "writes"
	if f.tables {
		files = "tables"
	}
	if f.sync {
		calls = "syncs"
	}
	return calls + " of " + files + ": " + f.err.Error()
}

// diskFS is a file system with injected failures.
type diskFS struct {
	vfs.FS
	fault atomic.Pointer[diskFault]
	full  *atomic.Bool
	free  *atomic.Uint64
	size  *atomic.Uint64
}

const (
	// diskBytes is the size that a disk reports by default.
	diskBytes = 1 << 40
	// fullDiskBytes is the free space of a disk that is nearly full: less than a node reserves, and
	// much more than a simulated store has.
	fullDiskBytes = 1 << 30
)

// GetDiskUsage implements vfs.FS. It ignores the size of the files: Pebble removes obsolete ones
// at any time, and placement's decisions must follow from the seed.
func (d *diskFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if d.full.Load() {
		return vfs.DiskUsage{AvailBytes: fullDiskBytes, TotalBytes: diskBytes}, nil
	}
	return vfs.DiskUsage{AvailBytes: cmp.Or(d.free.Load(), diskBytes), TotalBytes: cmp.Or(d.size.Load(), diskBytes)}, nil
}

// Unwrap implements vfs.FS.
func (d *diskFS) Unwrap() vfs.FS { return d.FS }

// check returns the error of a write or a sync of a file, or nil.
func (d *diskFS) check(name string, sync bool) error {
	f := d.fault.Load()
	if f == nil || !f.hits(d.FS.PathBase(name), sync) {
		return nil
	}
	f.failed.Store(true)
	what := "write"
	if sync {
		what = "sync"
	}
	return &fs.PathError{Op: what, Path: name, Err: f.err}
}

func (d *diskFS) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return f, err
	}
	return &diskFile{f, d, name}, nil
}

// Create implements vfs.FS.
func (d *diskFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, c)
	return d.wrap(name, f, err)
}

// ReuseForWrite implements vfs.FS.
func (d *diskFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.ReuseForWrite(old, name, c)
	return d.wrap(name, f, err)
}

type diskFile struct {
	vfs.File
	fs   *diskFS
	name string
}

// Write implements vfs.File.
func (f *diskFile) Write(b []byte) (int, error) {
	if err := f.fs.check(f.name, false); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}

// Sync implements vfs.File.
func (f *diskFile) Sync() error {
	if err := f.fs.check(f.name, true); err != nil {
		return err
	}
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f *diskFile) SyncData() error {
	if err := f.fs.check(f.name, true); err != nil {
		return err
	}
	return f.File.SyncData()
}

// randomDiskFault returns a random failure.
func randomDiskFault(l *Loop) *diskFault {
	tables := l.rand.IntN(4) == 0
	f := &diskFault{tables: tables, sync: l.rand.IntN(2) == 0 || !tables, err: syscall.EIO}
	if l.rand.IntN(2) == 0 {
		f.err = syscall.ENOSPC
	}
	return f
}

// flipBit flips a random bit of the newest table. The disk must not be in use. It returns the
// name of the file and a function that flips the bit back, or "" if there is no table.
//
// Older tables may be obsolete, and Pebble removes those at any time. Log files are not
// corrupted: a corrupt last record cannot be told from one that a crash has torn.
func (d *Disk) flipBit(l *Loop) (file string, undo func() error, err error) {
	const dir = "store"
	names, err := d.mem.List(dir)
	if err != nil {
		return "", nil, err
	}
	name := ""
	for _, table := range names { // names are numbers of equal length
		if strings.HasSuffix(table, ".sst") {
			name = max(name, table)
		}
	}
	if name == "" {
		return "", nil, nil
	}
	content, err := d.read(d.mem.PathJoin(dir, name))
	if err != nil {
		return "", nil, err
	}
	bit := l.rand.IntN(8 * len(content))
	content[bit/8] ^= 1 << (bit % 8)
	return name, func() error {
		content, err := d.read(d.mem.PathJoin(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			return nil // Pebble has removed it as obsolete
		}
		if err != nil {
			return err
		}
		content[bit/8] ^= 1 << (bit % 8)
		// The store was condemned if the bit was read. rewrite syncs the folder.
		if err := d.mem.Remove(d.mem.PathJoin(dir, "CONDEMNED")); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return d.rewrite(dir, name, content)
	}, d.rewrite(dir, name, content)
}

func (d *Disk) read(path string) ([]byte, error) {
	f, err := d.fs.FS.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var b bytes.Buffer
	_, err = io.Copy(&b, f)
	return b.Bytes(), err
}

// rewrite replaces a file durably.
func (d *Disk) rewrite(dir, name string, content []byte) error {
	f, err := d.fs.FS.Create(d.mem.PathJoin(dir, name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	err = errors.Join(err, f.Sync(), f.Close())
	folder, openErr := d.mem.OpenDir(dir)
	if openErr != nil {
		return errors.Join(err, openErr)
	}
	return errors.Join(err, folder.Sync(), folder.Close())
}
