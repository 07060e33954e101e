package disk

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// `cp -r` lists a folder, and then reads one file after the other. It fails if a name is gone by then, and its copy is
// of no use if a content is. So a deleted file lingers: first whole, and then as an empty file.
//
// Pebble's Cleaner would not do. It sees neither the WAL that is renamed for reuse nor the files of imports.
const (
	lingerContentTime = 30 * time.Second
	lingerNameTime    = 5 * time.Minute
	lingerNamesMax    = 4096
	// The content that lingers is bounded by lingerBytesMax, and by a fraction of the free space. So it hardly moves
	// the point at which a disk counts as full. None lingers below lingerFreeBytesMin.
	lingerBytesMax     = 256 << 20
	lingerFreeFraction = 32
	lingerFreeBytesMin = 1 << 30
	lingerInterval     = time.Second
)

// LingerFS delays the removal of files between Start and Close. A removed name must not be used again. What a crash
// leaves behind is removed when the store is opened.
type LingerFS struct {
	vfs.FS
	Dir string

	mu      sync.Mutex
	wake    chan struct{} // nil: nothing lingers
	removed []lingering   // since the last sweep

	sweeper sync.WaitGroup
	files   []lingering // the oldest first; they belong to the sweeper
}

type lingering struct {
	path  string
	bytes int64
	since time.Time
}

// Unwrap implements vfs.FS.
func (fs *LingerFS) Unwrap() vfs.FS { return fs.FS }

// Start lets files linger. tick is called before each sweep, and at least once a second.
func (fs *LingerFS) Start(tick func(now time.Time)) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	wake, ticks := make(chan struct{}, 1), time.Tick(lingerInterval)
	fs.wake = wake
	fs.sweeper.Go(func() {
		for open := true; open; {
			tick(time.Now())
			fs.sweep(time.Now())
			select {
			case _, open = <-wake:
			case <-ticks:
			}
		}
		fs.sweep(time.Now().Add(lingerNameTime))
	})
}

// Close removes all files that linger.
func (fs *LingerFS) Close() {
	fs.mu.Lock()
	if fs.wake != nil {
		close(fs.wake)
		fs.wake = nil
	}
	fs.mu.Unlock()
	fs.sweeper.Wait()
}

// Remove implements vfs.FS.
func (fs *LingerFS) Remove(path string) error {
	info, err := fs.Stat(path)
	if err != nil {
		return err
	}
	allocated, _ := allocatedBytes(info) // a WAL has reserved blocks beyond its end
	return fs.removeLater(path, max(allocated, info.Size()))
}

// removeLater is Remove for a file of a known size. With 0 its content stays as long as its name.
func (fs *LingerFS) removeLater(path string, bytes int64) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.wake == nil {
		return fs.FS.Remove(path)
	}
	fs.removed = append(fs.removed, lingering{path, bytes, time.Now()})
	select {
	case fs.wake <- struct{}{}:
	default:
	}
	return nil
}

// ReuseForWrite implements vfs.FS. Only the name of a reused WAL lingers, because new blocks would make syncs slower.
func (fs *LingerFS) ReuseForWrite(oldPath, newPath string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(oldPath, newPath, category)
	if err == nil {
		fs.leaveEmpty(oldPath)
		_ = fs.removeLater(oldPath, 0)
	}
	return f, err
}

// leaveEmpty puts a new file at a path. Truncation would also hit the other names of the old one. The name is missing
// between two system calls, and for good if the second fails. That can harm only a copy.
func (fs *LingerFS) leaveEmpty(path string) {
	if old, err := fs.Open(path); err == nil {
		defer old.Close() // its blocks are freed only now, when the name is back
	}
	if f, err := fs.Create(path, vfs.WriteCategoryUnspecified); err == nil {
		_ = f.Close()
	}
}

// sweep enforces the bounds. The oldest files give way first.
func (fs *LingerFS) sweep(now time.Time) {
	fs.mu.Lock()
	fs.files, fs.removed = append(fs.files, fs.removed...), nil
	fs.mu.Unlock()
	for len(fs.files) > 0 && (len(fs.files) > lingerNamesMax || now.Sub(fs.files[0].since) >= lingerNameTime) {
		_ = fs.FS.Remove(fs.files[0].path) // or else the next start does
		fs.files = fs.files[1:]
	}
	var room int64
	if usage, err := fs.GetDiskUsage(fs.Dir); err == nil && usage.AvailBytes >= lingerFreeBytesMin {
		room = int64(min(lingerBytesMax, usage.AvailBytes/lingerFreeFraction))
	}
	for i := len(fs.files) - 1; i >= 0; i-- {
		f := &fs.files[i]
		room -= f.bytes
		if f.bytes > 0 && (room < 0 || now.Sub(f.since) >= lingerContentTime) {
			fs.leaveEmpty(f.path)
			f.bytes = 0
		}
	}
}
