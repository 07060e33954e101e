package storage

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
	syncedFileName = "SYNCED"
	// syncedFileBytes is one sector, which a disk writes whole or not at all.
	syncedFileBytes = 512
	// syncedWALsMax bounds the WALs in the file. A store has about memtablesMax that are not flushed.
	syncedWALsMax = 24
)

// logLength is a number of bytes at the beginning of a manifest or a WAL.
type logLength struct{ file, bytes uint64 }

// syncedLengths is the content of the file SYNCED.
type syncedLengths struct {
	manifest logLength
	wals     []logLength // oldest first
}

// wal returns how many bytes of a WAL were synced.
func (s *syncedLengths) wal(file uint64) (bytes uint64, known bool) {
	for _, w := range s.wals {
		if w.file == file {
			return w.bytes, true
		}
	}
	return 0, false
}

func appendSyncedLengths(b []byte, s syncedLengths) []byte {
	start := len(b)
	appendLength := func(l logLength) {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, l.file), l.bytes)
	}
	b = append(b, recordFormat)
	appendLength(s.manifest)
	b = append(b, byte(len(s.wals)))
	for _, w := range s.wals {
		appendLength(w)
	}
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
	return append(b, walZeros[:syncedFileBytes-(len(b)-start)]...)
}

func decodeSyncedLengths(b []byte) (syncedLengths, error) {
	r := codec.NewReader(b)
	r.Format(recordFormat)
	s := syncedLengths{manifest: logLength{r.Uint64(), r.Uint64()}}
	count := r.Byte()
	if count > syncedWALsMax {
		r.Fail("%d WALs", count)
	}
	for i := byte(0); i < count && r.Err() == nil; i++ {
		s.wals = append(s.wals, logLength{r.Uint64(), r.Uint64()})
	}
	r.Rest()
	if r.Err() == nil && !slices.Equal(b, appendSyncedLengths(nil, s)) {
		r.Fail("the checksum or the size is wrong")
	}
	if err := r.Done(); err != nil {
		return syncedLengths{}, err
	}
	return s, nil
}

// readSyncedLengths reads the file SYNCED of a store. A file that is missing or malformed names no log.
func readSyncedLengths(fs vfs.FS, dir string) (syncedLengths, error) {
	f, err := fs.Open(fs.PathJoin(dir, syncedFileName))
	if errors.Is(err, iofs.ErrNotExist) {
		return syncedLengths{}, nil
	}
	if err != nil {
		return syncedLengths{}, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, syncedFileBytes))
	if err != nil {
		return syncedLengths{}, err
	}
	s, _ := decodeSyncedLengths(b)
	return s, nil
}

// syncRecorder follows the syncs of a store's logs. From start on it keeps the file SYNCED. It is safe for
// concurrent use.
type syncRecorder struct {
	mu             sync.Mutex
	lengths        syncedLengths
	newestManifest logLength // which Pebble may not have switched to yet
	file           vfs.File  // nil before start
	buffer         []byte
	log            *slog.Logger
	warned         bool
}

// start creates the file. Failures are only logged, here and later: without the file the store is as
// durable as with it.
func (r *syncRecorder) start(fs vfs.FS, dir string, log *slog.Logger) {
	r.mu.Lock()
	started := r.log != nil
	r.log = log
	r.mu.Unlock()
	if started {
		return
	}
	f, err := fs.Create(fs.PathJoin(dir, syncedFileName), vfs.WriteCategoryUnspecified)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.warnLocked(err); err == nil {
		r.file = f
		r.writeLocked()
	}
}

// noteManifest takes note of a completed sync of a manifest.
func (r *syncRecorder) noteManifest(l logLength) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newestManifest = l; l.file == r.lengths.manifest.file {
		r.lengths.manifest = l
		r.writeLocked()
	}
}

// switchManifest is Pebble's ManifestCreated event. Before it a crash may lose the new manifest, and a later
// one may get its number.
func (r *syncRecorder) switchManifest(info pebble.ManifestCreateInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if info.Err == nil {
		r.lengths.manifest = r.newestManifest
		r.writeLocked()
	}
}

// addWAL takes note of a new WAL. Pebble has closed the one before.
func (r *syncRecorder) addWAL(file uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.lengths.wals) == syncedWALsMax {
		r.lengths.wals = slices.Delete(r.lengths.wals, 0, 1)
	}
	r.lengths.wals = append(r.lengths.wals, logLength{file: file})
}

// noteWAL takes note of a completed sync of the newest WAL.
func (r *syncRecorder) noteWAL(l logLength) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if newest := &r.lengths.wals[len(r.lengths.wals)-1]; newest.file == l.file && newest.bytes < l.bytes {
		*newest = l
		r.writeLocked()
	}
}

// current returns a copy of the lengths.
func (r *syncRecorder) current() syncedLengths {
	r.mu.Lock()
	defer r.mu.Unlock()
	return syncedLengths{r.lengths.manifest, slices.Clone(r.lengths.wals)}
}

// close makes the file durable.
func (r *syncRecorder) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file != nil {
		r.warnLocked(errors.Join(r.file.Sync(), r.file.Close()))
		r.file = nil
	}
}

func (r *syncRecorder) writeLocked() {
	if r.file != nil {
		r.buffer = appendSyncedLengths(r.buffer[:0], r.lengths)
		_, err := r.file.WriteAt(r.buffer, 0)
		r.warnLocked(err)
	}
}

func (r *syncRecorder) warnLocked(err error) {
	if err != nil && !r.warned {
		r.warned = true
		r.log.Warn("storage: the file "+syncedFileName+" cannot be written; damage to the newest writes may pass for a crash at the next start", slog.Any("error", err))
	}
}
