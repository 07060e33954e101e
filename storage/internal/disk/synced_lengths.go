package disk

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	iofs "io/fs"
	"log/slog"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// The file SYNCED says how many bytes of the manifest and of the newest WALs were synced. A log that
// cannot be read that far is damaged; one that ends later was cut short by a crash (damage.go).
//
// The file is overwritten in place after each sync, before anything is acknowledged, and is not synced
// itself: a second sync would double the cost of a small write. So it is exact after the process has
// crashed, and lags after the machine has, by what the kernel had not written back.
//
// Invariant: the file never claims more than was synced. One that lags, is torn or is missing proves
// less, and never gets a sound store refused.
//
//	format(1) manifest count(1) WAL... checksum(4)
//
// The manifest and each WAL are a file number and a length, 8 bytes each, big endian. Zeros fill the rest.
// The file exists from cluster version 3 on.
const (
	SyncedFileName = "SYNCED"
	syncedFormat   = 1
	// syncedFileBytes is one sector, which a disk writes whole or not at all.
	syncedFileBytes = 512
	// syncedWALsMax bounds the WALs in the file. A store has about three that are not flushed.
	syncedWALsMax = 24
)

// LogLength is a number of bytes at the beginning of a manifest or a WAL.
type LogLength struct{ File, Bytes uint64 }

// SyncedLengths is the content of the file SYNCED.
type SyncedLengths struct {
	manifest LogLength
	WALs     []LogLength // oldest first
}

// wal returns how many bytes of a WAL were synced.
func (s *SyncedLengths) wal(file uint64) (bytes uint64, known bool) {
	for _, w := range s.WALs {
		if w.File == file {
			return w.Bytes, true
		}
	}
	return 0, false
}

// AppendSyncedLengths appends the content of the file SYNCED.
func AppendSyncedLengths(b []byte, s SyncedLengths) []byte {
	start := len(b)
	appendLength := func(l LogLength) {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, l.File), l.Bytes)
	}
	b = append(b, syncedFormat)
	appendLength(s.manifest)
	b = append(b, byte(len(s.WALs)))
	for _, w := range s.WALs {
		appendLength(w)
	}
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
	return append(b, walZeros[:syncedFileBytes-(len(b)-start)]...)
}

func decodeSyncedLengths(b []byte) (SyncedLengths, error) {
	r := codec.NewReader(b)
	r.Format(syncedFormat)
	s := SyncedLengths{manifest: LogLength{r.Uint64(), r.Uint64()}}
	count := r.Byte()
	if count > syncedWALsMax {
		r.Fail("%d WALs", count)
	}
	for i := byte(0); i < count && r.Err() == nil; i++ {
		s.WALs = append(s.WALs, LogLength{r.Uint64(), r.Uint64()})
	}
	r.Rest()
	if r.Err() == nil && !slices.Equal(b, AppendSyncedLengths(nil, s)) {
		r.Fail("the checksum or the size is wrong")
	}
	if err := r.Done(); err != nil {
		return SyncedLengths{}, err
	}
	return s, nil
}

// readSyncedLengths reads the file SYNCED of a store. A file that is missing or malformed names no log.
func readSyncedLengths(fs vfs.FS, dir string) (SyncedLengths, error) {
	return readSyncedFile(fs, fs.PathJoin(dir, SyncedFileName))
}

func readSyncedFile(fs vfs.FS, path string) (SyncedLengths, error) {
	f, err := fs.Open(path)
	if errors.Is(err, iofs.ErrNotExist) {
		return SyncedLengths{}, nil
	}
	if err != nil {
		return SyncedLengths{}, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, syncedFileBytes))
	if err != nil {
		return SyncedLengths{}, err
	}
	s, _ := decodeSyncedLengths(b)
	return s, nil
}

// SyncRecorder follows the syncs of a store's logs. From Start on it keeps the file SYNCED. It is safe for
// concurrent use.
type SyncRecorder struct {
	mu             sync.Mutex
	lengths        SyncedLengths
	newestManifest LogLength         // which Pebble may not have switched to yet
	file           vfs.File          // nil before Start
	inodes         map[uint64]uint64 // of the WALs in lengths, by file number
	buffer         []byte
	log            *slog.Logger
	warned         bool
}

// Start creates the file. Failures are only logged, here and later: without the file the store is as
// durable as with it.
func (r *SyncRecorder) Start(fs vfs.FS, dir string, log *slog.Logger) {
	r.mu.Lock()
	started := r.log != nil
	r.log = log
	r.mu.Unlock()
	if started {
		return
	}
	f, err := fs.Create(fs.PathJoin(dir, SyncedFileName), vfs.WriteCategoryUnspecified)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.warnLocked(err); err == nil {
		r.file = f
		r.writeLocked()
	}
}

// noteManifest takes note of a completed sync of a manifest.
func (r *SyncRecorder) noteManifest(l LogLength) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newestManifest = l; l.File == r.lengths.manifest.File {
		r.lengths.manifest = l
		r.writeLocked()
	}
}

// SwitchManifest is Pebble's ManifestCreated event. Before it a crash may lose the new manifest, and a later
// one may get its number.
func (r *SyncRecorder) SwitchManifest(info pebble.ManifestCreateInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if info.Err == nil {
		r.lengths.manifest = r.newestManifest
		r.writeLocked()
	}
}

// addWAL takes note of a new WAL. Pebble has closed the one before.
func (r *SyncRecorder) addWAL(file, inode uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.inodes == nil {
		r.inodes = map[uint64]uint64{}
	}
	r.inodes[file] = inode
	if len(r.lengths.WALs) == syncedWALsMax {
		delete(r.inodes, r.lengths.WALs[0].File)
		r.lengths.WALs = slices.Delete(r.lengths.WALs, 0, 1)
	}
	r.lengths.WALs = append(r.lengths.WALs, LogLength{File: file})
}

func (r *SyncRecorder) inode(wal uint64) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.inodes[wal]
}

// noteWAL takes note of a completed sync of the newest WAL.
func (r *SyncRecorder) noteWAL(l LogLength) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if newest := &r.lengths.WALs[len(r.lengths.WALs)-1]; newest.File == l.File && newest.Bytes < l.Bytes {
		*newest = l
		r.writeLocked()
	}
}

// Current returns a copy of the lengths.
func (r *SyncRecorder) Current() SyncedLengths {
	r.mu.Lock()
	defer r.mu.Unlock()
	return SyncedLengths{r.lengths.manifest, slices.Clone(r.lengths.WALs)}
}

// Manifest returns how much of the manifest is synced.
func (r *SyncRecorder) Manifest() LogLength { return r.Current().manifest }

// Close makes the file durable.
func (r *SyncRecorder) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file != nil {
		r.warnLocked(errors.Join(r.file.Sync(), r.file.Close()))
		r.file = nil
	}
}

func (r *SyncRecorder) writeLocked() {
	if r.file != nil {
		r.buffer = AppendSyncedLengths(r.buffer[:0], r.lengths)
		_, err := r.file.WriteAt(r.buffer, 0)
		r.warnLocked(err)
	}
}

func (r *SyncRecorder) warnLocked(err error) {
	if err != nil && !r.warned {
		r.warned = true
		r.log.Warn("storage: cannot write the file "+SyncedFileName+"; the next start may mistake corruption of recent writes for a crash", slog.Any("error", err))
	}
}
