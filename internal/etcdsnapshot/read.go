package etcdsnapshot

// Invariant: bbolt sees a file only after its checksum has matched. bbolt trusts its pages, and the checksum does not cover damage
// that etcd's own disk has done. So its panics and memory faults become errors, too.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// ErrDamaged is wrapped by all errors about the content of a file. Use another one.
var ErrDamaged = errors.New("not an intact file of `etcdctl snapshot save`")

// Reader reads a snapshot. It is not safe for concurrent use.
type Reader struct {
	Revision int64           // of the store
	Leases   map[int64]int64 // the time to live in seconds, by ID

	file *os.File
	db   *bbolt.DB
}

// Open verifies the checksum of a file, and opens it. It never changes the file. The caller closes the Reader.
func Open(ctx context.Context, path string) (*Reader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return OpenFile(ctx, f)
}

// OpenFile is Open for a file that needs no name. The Reader closes the file, and so does a failure.
func OpenFile(ctx context.Context, f *os.File) (*Reader, error) {
	r := &Reader{Revision: 1, Leases: map[int64]int64{}, file: f}
	err := guarded(func() (err error) {
		if err := verifyChecksum(ctx, f); err != nil {
			return err
		}
		options := &bbolt.Options{ReadOnly: true, Timeout: time.Second, OpenFile: func(string, int, os.FileMode) (*os.File, error) { return f, nil }}
		if r.db, err = bbolt.Open(f.Name(), 0, options); err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		return r.db.View(r.readSummary)
	})
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Close closes the file.
func (r *Reader) Close() {
	if r.db != nil {
		_ = r.db.Close()
	}
	_ = r.file.Close() // bbolt may have closed it
}

func verifyChecksum(ctx context.Context, f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	const sectorBytes, chunkBytes = 512, 16 << 20
	left := info.Size() - sha256.Size
	if left <= 0 || left%sectorBytes != 0 {
		return fmt.Errorf("%w: it has no checksum at its end; it may be cut off, or copied from etcd's data directory", ErrDamaged)
	}
	sum, content := sha256.New(), io.NewSectionReader(f, 0, info.Size())
	for ; left > 0; left -= chunkBytes {
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := io.CopyN(sum, content, min(left, chunkBytes)); err != nil {
			return err
		}
	}
	stored := make([]byte, sha256.Size)
	if _, err := io.ReadFull(content, stored); err != nil {
		return err
	}
	if !bytes.Equal(stored, sum.Sum(nil)) {
		return fmt.Errorf("%w: its checksum does not match", ErrDamaged)
	}
	return nil
}

// guarded calls read, and returns a panic as ErrDamaged.
func guarded(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, p)
		}
	}()
	return read()
}

func (r *Reader) readSummary(tx *bbolt.Tx) error {
	keys, leases, meta := tx.Bucket(keyBucket), tx.Bucket(leaseBucket), tx.Bucket(metaBucket)
	if keys == nil || leases == nil || meta == nil {
		return fmt.Errorf("%w: etcd's buckets are missing", ErrDamaged)
	}
	last, _ := keys.Cursor().Last()
	for _, encoded := range [][]byte{last, meta.Get(compactionKeys[0]), meta.Get(compactionKeys[1])} {
		if encoded == nil {
			continue
		}
		revision, _, err := decodeRevision(encoded)
		if err != nil {
			return err
		}
		r.Revision = max(r.Revision, revision)
	}
	return leases.ForEach(func(_, value []byte) error {
		id, ttl, err := decodeLease(value)
		r.Leases[id] = ttl
		return err
	})
}

// Keys passes each key that has a value at the Revision to visit, which owns it. The last written comes first. Keys stops at the
// first error and returns it. It holds the names of all keys in memory, as etcd does.
func (r *Reader) Keys(visit func(*mvccpb.KeyValue) error) error {
	return guarded(func() error {
		return r.db.View(func(tx *bbolt.Tx) error { return visitNewest(tx.Bucket(keyBucket).Cursor(), visit) })
	})
}

func visitNewest(c *bbolt.Cursor, visit func(*mvccpb.KeyValue) error) error {
	seen := map[string]bool{}
	var later []byte
	for key, value := c.Last(); key != nil; key, value = c.Prev() {
		revision, tombstone, err := decodeRevision(key)
		if err != nil {
			return err
		}
		if later != nil && bytes.Compare(key, later) >= 0 {
			return fmt.Errorf("%w: revision %d is out of order", ErrDamaged, revision)
		}
		later = key
		if len(value) == 0 { // left by `etcdutl snapshot restore --bump-revision`
			continue
		}
		kv := &mvccpb.KeyValue{}
		err = proto.Unmarshal(value, kv)
		if err != nil || len(kv.Key) == 0 || !tombstone && (kv.ModRevision != revision || kv.CreateRevision <= 0) {
			return fmt.Errorf("%w: a record of revision %d is malformed", ErrDamaged, revision)
		}
		shadowed := seen[string(kv.Key)]
		seen[string(kv.Key)] = true
		if shadowed || tombstone {
			continue
		}
		if err := visit(kv); err != nil {
			return err
		}
	}
	return nil
}
