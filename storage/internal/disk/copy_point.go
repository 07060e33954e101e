package disk

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A copy of a running store has the files that existed when it listed the folder, each from some later moment. So its
// manifest may name tables that it lacks, and its file SYNCED may be ahead of its WAL. That looks like damage.
//
// Only the list is of one moment. So the store adds a file to it from time to time: a copy point, which has what SYNCED
// had then, and never changes. The newest one in a copy is older than the list. The tables that the manifest named then
// are in the copy (linger.go), and so are the WALs that follow them. The copy point takes the place of SYNCED there.
//
// The original must not be judged so leniently. Its file SYNCED has a second name, and `cp -r` makes two files of them.
// Nor must a copy of a store that had crashed (copy_end.go).
//
// All of this exists from cluster version 9 on, and only while the store is open or has crashed.
const (
	copyFilePrefix  = SyncedFileName + "."
	copyPointPrefix = copyFilePrefix + "point-"
	secondName      = copyFilePrefix + "link"
	// copyPointInterval is the time between two copy points while only the WAL grows.
	copyPointInterval = 5 * time.Second
)

// CopyPoints writes the copy points of a store. It is safe for concurrent use. It ignores failures: they only make it
// likelier that a copy is refused.
type CopyPoints struct {
	FS       *LingerFS
	Recorder *SyncRecorder

	mu      sync.Mutex
	count   uint64 // 0 before Start
	lengths SyncedLengths
	written time.Time
}

// Start writes the first copy point. The recorder has started.
func (p *CopyPoints) Start() {
	p.mu.Lock()
	defer p.mu.Unlock()
	fs, dir := p.FS, p.FS.Dir
	err := fs.Link(fs.PathJoin(dir, SyncedFileName), fs.PathJoin(dir, secondName))
	if err == nil && !isCopy(fs, dir) { // some file systems count no links
		p.write(p.Recorder.Current(), time.Now())
	}
}

// Tick writes a copy point if one is due.
func (p *CopyPoints) Tick(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lengths := p.Recorder.Current()
	grown := now.Sub(p.written) >= copyPointInterval && !slices.Equal(lengths.WALs, p.lengths.WALs)
	if p.count > 0 && (grown || lengths.manifest != p.lengths.manifest) {
		p.write(lengths, now)
	}
}

func (p *CopyPoints) write(lengths SyncedLengths, now time.Time) {
	path := func(n uint64) string { return p.FS.PathJoin(p.FS.Dir, fmt.Sprintf("%s%012d", copyPointPrefix, n)) }
	f, err := p.FS.Create(path(p.count+1), vfs.WriteCategoryUnspecified)
	if err != nil {
		return
	}
	_, err = f.Write(AppendSyncedLengths(nil, lengths))
	if err = errors.Join(err, f.Close()); err == nil {
		_ = p.FS.removeLater(path(p.count), 0)
		p.count, p.lengths, p.written = p.count+1, lengths, now
	}
}

// RemoveCopyPoints removes what CopyPoints has written.
func RemoveCopyPoints(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	slices.Sort(names) // the second name goes first
	for _, name := range names {
		if strings.HasPrefix(name, copyFilePrefix) {
			err = errors.Join(err, fs.Remove(fs.PathJoin(dir, name)))
		}
	}
	return err
}

func isCopy(fs vfs.FS, dir string) bool {
	info, err := fs.Stat(fs.PathJoin(dir, secondName))
	return err == nil && HasOneName(info)
}

// LiveCopy is a copy of a store that was not closed.
type LiveCopy struct {
	fs    vfs.FS
	dir   string
	point SyncedLengths
	noise bool // see walEnd
	// synced and second are what the two names of SYNCED had when each was copied.
	synced, second SyncedLengths
}

// FindLiveCopy returns nil unless the store in dir is such a copy, has a copy point, and was not opened since.
// encrypted says that it may have been encrypted when it was copied.
func FindLiveCopy(fs vfs.FS, dir string, encrypted bool) (*LiveCopy, error) {
	if !isCopy(fs, dir) {
		return nil, nil
	}
	synced, err := readSyncedLengths(fs, dir)
	second, secondErr := readSyncedFile(fs, fs.PathJoin(dir, secondName))
	current, peekErr := pebble.Peek(dir, fs)
	if err = errors.Join(err, secondErr, peekErr); err != nil {
		return nil, err
	}
	manifest, _ := manifestNumber(fs.PathBase(current.ManifestFilename))
	if manifest > max(synced.manifest.File, second.manifest.File) {
		return nil, nil // a start has begun a manifest, and crashed before it removed the points of the old one
	}
	names, err := fs.List(dir)
	slices.Sort(names)
	for _, name := range slices.Backward(names) {
		if !strings.HasPrefix(name, copyPointPrefix) {
			continue
		}
		if point, err := readSyncedFile(fs, fs.PathJoin(dir, name)); err != nil || len(point.WALs) > 0 {
			return &LiveCopy{fs, dir, point, encrypted, synced, second}, err
		}
	}
	return nil, err
}

// View shows the copy with logs that end as after a crash. With atPoint the manifest ends at the copy point. It returns
// an error if the logs lack anything from before that. It does not look at tables.
func (c *LiveCopy) View(atPoint bool) (*PrefixFS, LogCheck, error) {
	view := &PrefixFS{FS: c.fs, Bytes: map[string]uint64{}}
	if atPoint {
		current, err := scanManifest(c.fs, c.dir)
		if err != nil {
			return nil, LogCheck{}, err
		}
		// A manifest may have begun since the point. Its initial records are older than its marker, and so than the list.
		view.Bytes[current.Name] = current.initial
		view.Bytes[fmt.Sprintf("MANIFEST-%06d", c.point.manifest.File)] = c.point.manifest.Bytes
	}
	logs, err := checkLogsAgainst(view, c.dir, c.point, true)
	if err == nil && len(logs.Damage) > 0 {
		err = errors.New(strings.Join(logs.Damage, "; "))
	}
	if err != nil {
		return nil, logs, err
	}
	if len(logs.WALs) == 0 {
		return nil, logs, errors.New("it has no WAL")
	}
	first := max(logs.Manifest.firstWAL, c.point.WALs[0].File) // after a start the manifest has a number of no WAL
	last := logs.WALs[len(logs.WALs)-1]
	for _, known := range slices.Concat(c.point.WALs, c.synced.WALs, []LogLength{{File: first}}) {
		present := slices.ContainsFunc(logs.WALs, func(w LogLength) bool { return w.File == known.File })
		if !present && first <= known.File && known.File < last.File {
			return nil, logs, errors.New(WALName(known.File) + " is missing")
		}
	}
	view.Bytes = map[string]uint64{logs.Manifest.Name: logs.Manifest.Intact, WALName(last.File): last.Bytes}
	return view, logs, nil
}

// PrefixFS shows only the beginning of some logs.
type PrefixFS struct {
	vfs.FS
	Bytes map[string]uint64 // by name
}

// Open implements vfs.FS.
func (fs *PrefixFS) Open(path string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(path, options...)
	if bytes, cut := fs.Bytes[fs.PathBase(path)]; cut && err == nil {
		return &prefixFile{f, io.LimitReader(f, int64(bytes))}, nil
	}
	return f, err
}
