package etcdsnapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/spool"
)

// ErrDamaged is wrapped by all errors about the content of a file. Use another one.
var ErrDamaged = errors.New("no intact snapshot of etcd")

// Reader reads a snapshot. It holds the leases in memory, and no keys. It is not safe for concurrent use.
type Reader struct {
	Revision int64           // of the store
	Leases   map[int64]int64 // the time to live in seconds, by ID
	Applied  uint64          // the index of the last entry of etcd's log that the database has
	// Saved is when Kiloraft wrote this file, or the one from which its etcd was restored; zero: it did not.
	Saved time.Time
	// HasStorageVersion says that etcd 3.6 or later has written the database. Otherwise Members may be stale.
	HasStorageVersion bool
	// Unchecked says that the file has no checksum, as a member's database.
	Unchecked bool
	// MemberDir is where Open expects the directories snap and wal that belong to the database; "": nowhere.
	MemberDir string

	file    *os.File
	db      *database
	buckets map[string]*tree
}

// OpenFile verifies the checksum of a snapshot, and opens it. The Reader closes the file, and so does a failure.
func OpenFile(ctx context.Context, f *os.File) (*Reader, error) {
	return openFile(ctx, f, func(*Reader, int64) error { return errNoChecksum })
}

// openFile calls checkBare for a file that has no checksum, with its size.
func openFile(ctx context.Context, f *os.File, checkBare func(*Reader, int64) error) (*Reader, error) {
	r := &Reader{file: f}
	size, err := r.verifyChecksum(ctx)
	if err == nil {
		err = r.readSummary(f, size)
	}
	if err == nil && r.Unchecked {
		err = checkBare(r, size)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

var errNoChecksum = damaged("it has no checksum at its end, and may be cut off")

// checkIsMembers fails for a database that may be a snapshot without its end. A snapshot has its checksum right after
// its last page. A member's file mostly has room to grow there, with zeros or a page that was never committed.
func (r *Reader) checkIsMembers(size int64) error {
	if r.db.hasHistory {
		return nil
	}
	end, next := int64(r.db.meta.pages)*int64(r.db.meta.pageBytes), make([]byte, pageHeaderBytes)
	if end < size {
		if _, err := r.file.ReadAt(next, end); err != nil {
			return err
		}
		if id := decodePageHeader(next).id; id == 0 || id == r.db.meta.pages {
			return nil
		}
	}
	return fmt.Errorf("%w; if it is the file member/snap/db of an etcd, give --skip-hash-check", errNoChecksum)
}

// Close closes the file.
func (r *Reader) Close() { _ = r.file.Close() }

// verifyChecksum returns the size of the database. It sets Unchecked if the file has only whole pages.
func (r *Reader) verifyChecksum(ctx context.Context) (int64, error) {
	info, err := r.file.Stat()
	if err != nil {
		return 0, err
	}
	const sectorBytes, chunkBytes = 512, 16 << 20
	if r.Unchecked = info.Size()%sectorBytes == 0; r.Unchecked {
		return info.Size(), nil
	}
	size := info.Size() - sha256.Size
	if size <= 0 || size%sectorBytes != 0 {
		return 0, errNoChecksum
	}
	sum, content := sha256.New(), io.NewSectionReader(r.file, 0, info.Size())
	for left := size; left > 0; left -= chunkBytes {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		if _, err := io.CopyN(sum, content, min(left, chunkBytes)); err != nil {
			return 0, err
		}
	}
	stored := make([]byte, sha256.Size)
	if _, err := io.ReadFull(content, stored); err != nil {
		return 0, err
	}
	if !bytes.Equal(stored, sum.Sum(nil)) {
		return 0, damaged("its checksum does not match")
	}
	return size, nil
}

func (r *Reader) readSummary(database io.ReaderAt, size int64) (err error) {
	if r.db, err = openDatabase(database, size); err != nil {
		return err
	}
	return r.readBuckets()
}

func (r *Reader) readBuckets() (err error) {
	r.buckets, err = r.db.buckets(keyBucket, leaseBucket, metaBucket, authBucket, userBucket, roleBucket, memberBucket)
	if err != nil {
		return err
	}
	if r.buckets[keyBucket] == nil || r.buckets[leaseBucket] == nil || r.buckets[metaBucket] == nil {
		return damaged("etcd's buckets are missing")
	}
	if err := r.readRevision(); err != nil {
		return err
	}
	r.Leases = map[int64]int64{}
	return r.db.walk(r.buckets[leaseBucket], func(lease record) error {
		id, ttl, err := decodeLease(lease.value)
		r.Leases[id] = ttl
		return err
	})
}

// Member is one of etcd's members.
type Member struct {
	ID        uint64
	PeerURLs  []string
	IsLearner bool
}

// Members returns etcd's members.
func (r *Reader) Members() (members []Member, err error) {
	err = r.db.walk(r.buckets[memberBucket], func(member record) error {
		var m Member
		if err := json.Unmarshal(member.value, &m); err != nil {
			return damaged("a member's record: %v", err)
		}
		members = append(members, m)
		return nil
	})
	return members, err
}

// Voters returns the number of etcd's members that are no learners.
func (r *Reader) Voters() (voters int, err error) {
	members, err := r.Members()
	return len(slices.DeleteFunc(members, func(m Member) bool { return m.IsLearner })), err
}

func (r *Reader) readRevision() error {
	r.Revision = 1
	raise := func(encoded []byte) error {
		revision, _, err := decodeRevision(encoded)
		r.Revision = max(r.Revision, revision)
		return err
	}
	last, err := r.db.lastKey(r.buckets[keyBucket])
	if err == nil && last != nil {
		err = raise(last)
	}
	if err != nil {
		return err
	}
	return r.db.walk(r.buckets[metaBucket], func(m record) error {
		if string(m.key) == savedKey && len(m.value) == 8 {
			r.Saved = time.Unix(0, int64(binary.BigEndian.Uint64(m.value)))
		}
		r.HasStorageVersion = r.HasStorageVersion || string(m.key) == versionKey
		if string(m.key) == appliedKey && len(m.value) == 8 {
			r.Applied = binary.BigEndian.Uint64(m.value)
		}
		if !slices.Contains(compactionKeys, string(m.key)) {
			return nil
		}
		return raise(m.value)
	})
}

// Keys passes each key that has a value at the Revision to visit, which owns it. They come in order, as far as their first
// 65,000 bytes tell. Keys stops at the first error and returns it. It sorts the keys, without their values, in a temporary file in
// os.TempDir.
func (r *Reader) Keys(ctx context.Context, visit func(*mvccpb.KeyValue) error) error {
	index, err := spool.New("", nil)
	if err != nil {
		return fmt.Errorf("a temporary file (TMPDIR): %w", err)
	}
	defer index.Close()
	if err := r.indexWrites(ctx, index); err != nil {
		return err
	}
	var key, place, value []byte // of the last write so far
	visitLast := func() error {
		if len(place) == 0 {
			return nil
		}
		length := int(binary.BigEndian.Uint32(place[8:]))
		value = slices.Grow(value[:0], length)[:length]
		if r.db.running != nil {
			return visit(&mvccpb.KeyValue{Key: key, Value: value, Lease: int64(binary.BigEndian.Uint64(place))})
		}
		if _, err := r.db.file.ReadAt(value, int64(binary.BigEndian.Uint64(place))); err != nil {
			return err
		}
		kv := &mvccpb.KeyValue{}
		if proto.Unmarshal(value, kv) != nil {
			return damaged("it has changed while it was read")
		}
		return visit(kv)
	}
	err = index.Visit(func(write *spool.Record) error {
		if !bytes.Equal(write.Key, key) {
			if err := visitLast(); err != nil {
				return err
			}
		}
		data, err := write.Data()
		if err != nil {
			return err
		}
		key, place = append(key[:0], write.Key...), append(place[:0], data...)
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	return visitLast()
}

// indexWrites adds each write to index, in order of revision. Its data is the offset and length of a put in the file, and empty for
// a delete. While etcd runs, puts move. The data is then their lease, and the length of their value.
func (r *Reader) indexWrites(ctx context.Context, index *spool.Spool) error {
	var earlier, place []byte
	kv := &mvccpb.KeyValue{}
	return r.db.walk(r.buckets[keyBucket], func(write record) error {
		revision, tombstone, err := decodeRevision(write.key)
		if err != nil {
			return err
		}
		if bytes.Compare(write.key, earlier) <= 0 {
			return damaged("revision %d is out of order", revision)
		}
		earlier = append(earlier[:0], write.key...)
		if len(write.value) == 0 { // left by `etcdutl snapshot restore --bump-revision`
			return nil
		}
		err = proto.Unmarshal(write.value, kv)
		if err != nil || len(kv.Key) == 0 || !tombstone && (kv.ModRevision != revision || kv.CreateRevision <= 0) {
			return damaged("a record of revision %d is malformed", revision)
		}
		if place = place[:0]; !tombstone && r.db.running != nil {
			place = binary.BigEndian.AppendUint64(place, uint64(kv.Lease))
			place = binary.BigEndian.AppendUint32(place, uint32(len(kv.Value)))
		} else if !tombstone {
			place = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(place, uint64(write.offset)), uint32(len(write.value)))
		}
		if err := index.Add(sortKey(kv.Key), place); err != nil {
			return fmt.Errorf("a temporary file (TMPDIR): %w", err)
		}
		return ctx.Err()
	})
}

// sortKey returns the key, or for one that is too long for a spool, its start and its hash.
func sortKey(key []byte) []byte {
	if len(key) < spool.KeyBytesMax {
		return key
	}
	sum := sha256.Sum256(key)
	return slices.Concat(key[:spool.KeyBytesMax-len(sum)], sum[:])
}
