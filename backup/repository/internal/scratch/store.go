package scratch

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/storage/encryption"
)

const (
	memTableBytes = 16 << 20 // about three of them exist
	cacheBytes    = 8 << 20
	batchBytes    = 512 << 10

	// A cursor holds one block of each sublevel of L0. A compaction begins at sublevelsMin, and writes wait above sublevelsMax.
	// Each key is read once or twice, so merging while reading is cheaper than compacting early.
	sublevelsMin, sublevelsMax = 16, 20

	entryOverheadBytes = 64 // of a key in a memtable
)

// A Store is written by one goroutine, and after Flush read by any number.
type Store struct {
	folder folder
	fs     vfs.FS
	db     *pebble.DB // nil before the first Set
	batch  *pebble.Batch

	unflushedBytes int
	flushed        <-chan struct{} // closed when the last flush has ended; nil before the first
	compacted      chan struct{}   // a compaction has ended

	failed context.Context // ends with the first error of a flush or a compaction
	fail   context.CancelCauseFunc
}

// Create returns an empty store in a new folder of parent; "" is os.TempDir. The caller closes it.
func Create(parent string) (*Store, error) {
	parent = cmp.Or(parent, os.TempDir())
	removeAbandoned(parent)
	f, err := createFolder(parent)
	if err != nil {
		return nil, err
	}
	s := &Store{folder: f, fs: vfs.Default, compacted: make(chan struct{}, 1)}
	s.failed, s.fail = context.WithCancelCause(context.Background())
	return s, nil
}

// Close removes the store. All cursors must be closed.
func (s *Store) Close() error {
	if s.db != nil {
		_ = s.db.Close() // its data is of no more use
	}
	return s.folder.remove()
}

func (s *Store) open() (err error) {
	o := &pebble.Options{
		FS:                    encryption.Wrap(volatileFS{s.fs}, encryption.RandomKey()),
		FormatMajorVersion:    pebble.FormatValueSeparation,
		DisableWAL:            true,
		DisableTableStats:     true,
		CacheSize:             cacheBytes,
		MemTableSize:          memTableBytes,
		MaxOpenFiles:          200,
		L0CompactionThreshold: 2 * sublevelsMin,
		LBaseMaxBytes:         1 << 30,
		// Pebble repeats a failed flush for ever. It must never stall a write, or a full disk would hang
		// the process. Flush bounds the memory instead.
		L0StopWritesThreshold:       1 << 30,
		MemTableStopWritesThreshold: 1 << 10,
		Logger:                      quietLogger{},
		EventListener: &pebble.EventListener{
			BackgroundError: s.fail,
			CompactionEnd: func(pebble.CompactionInfo) {
				select {
				case s.compacted <- struct{}{}:
				default:
				}
			},
			DataCorruption: func(pebble.DataCorruptionInfo) {}, // the read returns it
		},
	}
	for i := range o.Levels {
		o.Levels[i].BlockSize = 32 << 10
		o.Levels[i].Compression = func() *block.CompressionProfile { return sstable.SnappyCompression }
	}
	o.TargetFileSizes[0] = 2 * memTableBytes
	if s.db, err = pebble.Open(filepath.Join(s.folder.path(), "db"), o); err == nil {
		s.batch = s.db.NewBatch()
	}
	return err
}

// Set gives a key the value that consists of head and tail. It copies them.
func (s *Store) Set(key, head, tail []byte) error {
	if s.db == nil {
		if err := s.open(); err != nil {
			return err
		}
	}
	op := s.batch.SetDeferred(len(key), len(head)+len(tail))
	copy(op.Key, key)
	copy(op.Value[copy(op.Value, head):], tail)
	if err := op.Finish(); err != nil || s.batch.Len() < batchBytes {
		return err
	}
	return s.Flush()
}

// Flush makes all that was set readable.
func (s *Store) Flush() error {
	if s.db == nil {
		return nil
	}
	s.unflushedBytes += s.batch.Len() + int(s.batch.Count())*entryOverheadBytes
	if err := s.batch.Commit(pebble.NoSync); err != nil {
		return err
	}
	_ = s.batch.Close() // never fails
	s.batch = s.db.NewBatch()
	if s.unflushedBytes < memTableBytes*7/8 {
		return nil
	}
	var err error
	if s.flushed != nil {
		err = s.await(s.flushed)
	}
	for err == nil && s.db.Metrics().Levels[0].Sublevels > sublevelsMax {
		err = s.await(s.compacted)
	}
	if err == nil {
		s.unflushedBytes = 0
		s.flushed, err = s.db.AsyncFlush()
	}
	return err
}

func (s *Store) await(event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-s.failed.Done():
		return context.Cause(s.failed)
	}
}

// A Cursor visits keys in order.
type Cursor struct {
	iterator *pebble.Iterator // nil if the store is empty
	started  bool
}

// Scan returns a cursor in front of the keys in [start, end). An empty end means no end. The caller closes it.
func (s *Store) Scan(start, end []byte) (*Cursor, error) {
	if s.db == nil {
		return &Cursor{}, nil
	}
	if err := context.Cause(s.failed); err != nil {
		return nil, err
	}
	var o pebble.IterOptions
	if len(start) > 0 {
		o.LowerBound = start
	}
	if len(end) > 0 {
		o.UpperBound = end
	}
	iterator, err := s.db.NewIter(&o)
	return &Cursor{iterator: iterator}, err
}

// Next returns the next key, or nil at the end. Key and value are valid until the next call.
func (c *Cursor) Next() (key, value []byte, err error) {
	if c.iterator == nil {
		return nil, nil, nil
	}
	step := c.iterator.Next
	if !c.started {
		c.started, step = true, c.iterator.First
	}
	if !step() {
		return nil, nil, c.iterator.Error()
	}
	value, err = c.iterator.ValueAndErr()
	return c.iterator.Key(), value, err
}

// Close releases the cursor.
func (c *Cursor) Close() {
	if c.iterator != nil {
		_ = c.iterator.Close() // Next has returned its error
	}
}

// quietLogger drops Pebble's messages. All failures that matter come back as errors.
type quietLogger struct{}

func (quietLogger) Infof(string, ...any)              {}
func (quietLogger) Errorf(string, ...any)             {}
func (quietLogger) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
