package etcdsnapshot

// Invariants:
//
//   - The file is compacted at its revision. So etcd goes on from there, also if the last write was a delete.
//   - Every lease that a key names is in the file. Otherwise etcd would keep the key forever.
//   - A record is on the disk once, in a spool, where it is smaller than in the database. The database is never on the disk.

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/spool"
)

// endedLeaseTTL is the time to live, in seconds, of a lease that a key names and that was not added.
const endedLeaseTTL = 1

// Writer builds a snapshot. Its temporary files have no names, and are smaller than the snapshot. It is not safe for concurrent use.
// After an error only Close may be called.
type Writer struct {
	// The key of a write is its revision, followed by tombstoneMark if it is a delete. That of a lease is its ID. Its data is empty if a
	// key has only named it.
	writes, leases *spool.Spool
	auth           Auth
	revision       int64
	saved          time.Time
	meta           meta
	key, value     []byte // buffers
}

// NewWriter returns a Writer whose files are on the disk of dir. checkSpace is called before they grow by that many bytes.
// Its error is returned by the method that wanted to write.
func NewWriter(dir string, checkSpace func(bytes int) error) (*Writer, error) {
	writes, err := spool.New(dir, checkSpace)
	if err != nil {
		return nil, err
	}
	leases, err := spool.New(dir, checkSpace)
	if err != nil {
		writes.Close()
		return nil, err
	}
	return &Writer{writes: writes, leases: leases, saved: time.Now()}, nil
}

// Close gives the space of all files back.
func (w *Writer) Close() {
	w.writes.Close()
	w.leases.Close()
}

// AddLease adds a lease with a time to live in seconds. If it is added again, the last call counts.
func (w *Writer) AddLease(id, ttl int64) error { return w.addLease(id, encodeLease(id, ttl)) }

func (w *Writer) addLease(id int64, value []byte) error {
	w.key = binary.BigEndian.AppendUint64(w.key[:0], uint64(id))
	return w.leases.Add(w.key, value)
}

// AddKey adds a put, in any order. Of several writes of a key, the one of the highest revision counts. If the key's lease is never added,
// it expires soon after the restore.
func (w *Writer) AddKey(kv *mvccpb.KeyValue) error {
	if kv.Lease != 0 {
		if err := w.addLease(kv.Lease, nil); err != nil {
			return err
		}
	}
	w.key = binary.BigEndian.AppendUint64(w.key[:0], uint64(kv.ModRevision))
	return w.addWrite(kv)
}

// AddDelete adds the delete of a key that is added with a lower revision.
func (w *Writer) AddDelete(key []byte, revision int64) error {
	w.key = append(binary.BigEndian.AppendUint64(w.key[:0], uint64(revision)), tombstoneMark)
	return w.addWrite(&mvccpb.KeyValue{Key: key})
}

func (w *Writer) addWrite(kv *mvccpb.KeyValue) (err error) {
	if w.value, err = (proto.MarshalOptions{}).MarshalAppend(w.value[:0], kv); err != nil {
		return err
	}
	return w.writes.Add(w.key, w.value)
}

// Finish completes the snapshot of a revision, and returns the size of its database.
func (w *Writer) Finish(ctx context.Context, revision int64) (bytes int64, err error) {
	w.revision = revision
	pages := &pageWriter{next: firstTreePage}
	w.meta.root, err = w.writeBuckets(ctx, pages)
	w.meta.pages = pages.next
	return int64(pages.next) * pageBytes, err
}

// WriteDatabase writes the database of a finished snapshot, in many small pieces. A snapshot file consists of the database and its
// SHA-256.
func (w *Writer) WriteDatabase(ctx context.Context, out io.Writer) error {
	pages := &pageWriter{out: out}
	pages.writeHead(w.meta)
	if _, err := w.writeBuckets(ctx, pages); err != nil {
		return err
	}
	return pages.err
}

// writeBuckets returns the root page of the database.
func (w *Writer) writeBuckets(ctx context.Context, pages *pageWriter) (uint64, error) {
	empty := func(context.Context, *treeWriter) error { return nil } // etcd and etcdutl expect these buckets
	buckets := []struct {
		name string // in order
		fill func(context.Context, *treeWriter) error
	}{
		{"alarm", empty}, {authBucket, w.fillAuth}, {roleBucket, w.fillRoles}, {userBucket, w.fillUsers}, {"cluster", empty},
		{keyBucket, w.fillKeys}, {leaseBucket, w.fillLeases}, {memberBucket, empty}, {"members_removed", empty}, {metaBucket, w.fillMeta},
	}
	root := &treeWriter{pages: pages, flags: bucketElement}
	for _, b := range buckets {
		t := &treeWriter{pages: pages}
		if err := b.fill(ctx, t); err != nil {
			return 0, err
		}
		if err := root.put([]byte(b.name), native.AppendUint64(native.AppendUint64(nil, t.finish()), 0)); err != nil {
			return 0, err
		}
	}
	return root.finish(), nil
}

// fillMeta names no storage version. etcd then takes the file for one of 3.5, and upgrades it.
func (w *Writer) fillMeta(_ context.Context, t *treeWriter) error {
	if err := t.put([]byte(savedKey), binary.BigEndian.AppendUint64(nil, uint64(w.saved.UnixNano()))); err != nil {
		return err
	}
	for _, key := range compactionKeys {
		if err := t.put([]byte(key), appendRevision(nil, w.revision, 0)); err != nil {
			return err
		}
	}
	return nil
}

func (w *Writer) fillKeys(ctx context.Context, t *treeWriter) error {
	var key []byte
	var last, index int64
	return w.writes.Visit(func(r *spool.Record) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		revision := int64(binary.BigEndian.Uint64(r.Key))
		if index++; revision != last {
			last, index = revision, 0
		}
		key = append(appendRevision(key[:0], revision, index), r.Key[8:]...)
		return t.putLazily(key, r.Length, r.Data)
	})
}

func (w *Writer) fillLeases(ctx context.Context, t *treeWriter) error {
	var id, value []byte // of the lease whose records are being read
	put := func() error {
		if id == nil {
			return nil
		}
		return t.put(id, value)
	}
	err := w.leases.Visit(func(r *spool.Record) error {
		if !bytes.Equal(r.Key, id) {
			if err := put(); err != nil {
				return err
			}
			id, value = append(id[:0], r.Key...), encodeLease(int64(binary.BigEndian.Uint64(r.Key)), endedLeaseTTL)
		}
		if r.Length == 0 {
			return ctx.Err()
		}
		data, err := r.Data()
		value = append(value[:0], data...)
		return err
	})
	if err != nil {
		return err
	}
	return put()
}
