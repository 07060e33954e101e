package etcdsnapshot

// Invariants:
//
//   - The file is compacted at its revision. So etcd goes on from there, also if the last write was a delete.
//   - Every lease that a key names is in the file. Otherwise etcd would keep the key forever.
//   - Records are sorted first, and only appended to their bucket. A transaction of bbolt holds all pages that it changes in
//     memory, and random inserts would change any number of large ones.

import (
	"context"
	"encoding/binary"
	"io"
	"os"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/spool"
)

const (
	transactionBytes = 4 << 20
	recordOverhead   = 128 // bytes that bbolt needs for a record in memory
	// endedLeaseTTL is the time to live, in seconds, of a lease that a key names and that was not added.
	endedLeaseTTL = 1
)

// emptyBuckets are those that etcd and etcdutl expect besides.
var emptyBuckets = []string{"alarm", "cluster", "members", "members_removed"}

// Writer builds a snapshot in temporary files without names. They take two to three times the size of the data. Its memory does
// not grow with the data. It is not safe for concurrent use. After an error only Close may be called.
type Writer struct {
	keys, leases *spool.Spool
	auth         Auth
	file         *os.File
	db           *bbolt.DB
	tx           *bbolt.Tx
	txBytes      int
	checkSpace   func(bytes int) error
}

// NewWriter returns a Writer whose files are on the disk of dir. checkSpace is called before they grow by about that many bytes.
// Its error is returned by the method that wanted to write.
func NewWriter(dir string, checkSpace func(bytes int) error) (*Writer, error) {
	w := &Writer{checkSpace: checkSpace}
	if err := w.open(dir); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

func (w *Writer) open(dir string) (err error) {
	if err = w.checkSpace(0); err != nil {
		return err
	}
	if w.keys, err = spool.New(dir, w.checkSpace); err != nil {
		return err
	}
	if w.leases, err = spool.New(dir, w.checkSpace); err != nil {
		return err
	}
	if w.file, err = spool.TempFile(dir); err != nil {
		return err
	}
	w.db, err = bbolt.Open(w.file.Name(), 0o600, &bbolt.Options{NoSync: true, NoGrowSync: true,
		OpenFile: func(string, int, os.FileMode) (*os.File, error) { return w.file, nil }})
	if err != nil {
		return err
	}
	w.tx, err = w.db.Begin(true)
	return err
}

// Close gives the space of all files back.
func (w *Writer) Close() {
	for _, s := range []*spool.Spool{w.keys, w.leases} {
		if s != nil {
			s.Close()
		}
	}
	if w.tx != nil {
		_ = w.tx.Rollback()
	}
	if w.db != nil {
		_ = w.db.Close() // and the file
	}
}

// AddLease adds a lease with a time to live in seconds. All leases are added before the first key.
func (w *Writer) AddLease(id, ttl int64) error {
	return w.leases.Add(id, encodeLease(id, ttl))
}

// AddKey adds a key. Each is added once, in any order. If its lease was not added, it expires soon after the restore.
func (w *Writer) AddKey(kv *mvccpb.KeyValue) error {
	if kv.Lease != 0 {
		if err := w.AddLease(kv.Lease, endedLeaseTTL); err != nil { // the first record of a lease counts
			return err
		}
	}
	value, err := proto.Marshal(kv)
	if err != nil {
		return err
	}
	return w.keys.Add(kv.ModRevision, value)
}

// Finish completes the snapshot of a revision, and returns its database. That can be read until Close. A snapshot file consists
// of the database and its SHA-256.
func (w *Writer) Finish(ctx context.Context, revision int64) (*io.SectionReader, error) {
	if err := w.writeMeta(revision); err != nil {
		return nil, err
	}
	if err := w.writeAuth(ctx); err != nil {
		return nil, err
	}
	if err := w.writeLeases(ctx); err != nil {
		return nil, err
	}
	if err := w.writeKeys(ctx); err != nil {
		return nil, err
	}
	if err := w.commit(ctx); err != nil {
		return nil, err
	}
	return io.NewSectionReader(w.file, 0, w.tx.Size()), nil
}

// writeMeta names no storage version. etcd then takes the file for one of 3.5, and upgrades it.
func (w *Writer) writeMeta(revision int64) error {
	for _, name := range append([]string{string(keyBucket), string(leaseBucket), string(metaBucket), string(authBucket), string(userBucket), string(roleBucket)}, emptyBuckets...) {
		if _, err := w.tx.CreateBucket([]byte(name)); err != nil {
			return err
		}
	}
	for _, key := range compactionKeys {
		if err := w.tx.Bucket(metaBucket).Put(key, encodeRevision(revision, 0)); err != nil {
			return err
		}
	}
	return nil
}

func (w *Writer) writeLeases(ctx context.Context) error {
	defer w.leases.Close()
	var last int64
	return w.leases.Drain(func(id int64, value []byte) error {
		if id == last {
			return nil
		}
		last = id
		return w.put(ctx, leaseBucket, binary.BigEndian.AppendUint64(nil, uint64(id)), value)
	})
}

func (w *Writer) writeKeys(ctx context.Context) error {
	defer w.keys.Close()
	var last, index int64
	return w.keys.Drain(func(revision int64, value []byte) error {
		if index++; revision != last {
			last, index = revision, 0
		}
		return w.put(ctx, keyBucket, encodeRevision(revision, index), value)
	})
}

func (w *Writer) put(ctx context.Context, bucket, key, value []byte) error {
	b := w.tx.Bucket(bucket)
	b.FillPercent = 1
	if err := b.Put(key, value); err != nil {
		return err
	}
	if w.txBytes += recordOverhead + len(value); w.txBytes < transactionBytes {
		return nil
	}
	return w.commit(ctx)
}

// commit commits the transaction and begins the next one.
func (w *Writer) commit(ctx context.Context) (err error) {
	if err = ctx.Err(); err != nil {
		return err
	}
	if err = w.checkSpace(2 * w.txBytes); err != nil { // pages may be half empty
		return err
	}
	if err = w.tx.Commit(); err != nil {
		return err
	}
	w.txBytes = 0
	w.tx, err = w.db.Begin(true)
	return err
}
