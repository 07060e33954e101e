package etcdimport

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"iter"
	"sort"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/spool"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// spanBytes is the size at which a span ends. It is read and written at once, and shards begin only where spans do.
const spanBytes = 4 << 20

// staged has the keys of one revision in a temporary file, in order. So a load does not depend on the source, which may compact that
// revision. After finish it is safe for concurrent use.
type staged struct {
	file    *spool.File
	spans   []bulkload.Span // they cover all keys
	offsets []int64         // of the spans in the file, and of its end
	digest  hash.Hash
	leases  map[int64]bool // that keys name

	// The last span, until it is written.
	span    bulkload.Span
	rows    shard.RestoreRows
	lastKey []byte
}

func temporaryFileError(err error) error { return fmt.Errorf("a temporary file (TMPDIR): %w", err) }

// newStaged returns an empty file, which the caller closes.
func newStaged() (*staged, error) {
	f, err := spool.TempFile("")
	if err != nil {
		return nil, temporaryFileError(err)
	}
	return &staged{file: f, offsets: []int64{0}, digest: sha256.New(), leases: map[int64]bool{}}, nil
}

func (s *staged) close() { _ = s.file.Close() }

// add appends a key, which it keeps. A load must not find anything to refuse, because it cannot be undone.
func (s *staged) add(kv *mvccpb.KeyValue) error {
	if bytes.Compare(kv.Key, s.lastKey) <= 0 {
		return fmt.Errorf("the source has sent the key %s out of order", quoted(kv.Key))
	}
	if len(s.rows) >= spanBytes {
		if err := s.writeSpan(kv.Key); err != nil {
			return err
		}
	}
	// Some servers of etcd's API write at revision 1, or keep no versions.
	modified := shard.Revision(max(kv.ModRevision, int64(shard.InitialRevision)+1))
	meta := shard.KeyMeta{CreateRevision: min(shard.Revision(max(kv.CreateRevision, 1)), modified), Version: uint64(max(kv.Version, 1)), Lease: shard.LeaseID(kv.Lease)}
	s.rows, s.lastKey = s.rows.Append(kv.Key, kv.Value, modified, meta), kv.Key
	s.span.Bytes += int64(len(kv.Key) + len(kv.Value))
	if kv.Lease != 0 {
		s.leases[kv.Lease] = true
	}
	return nil
}

// finish is called after the last key.
func (s *staged) finish() error { return s.writeSpan(nil) }

func (s *staged) writeSpan(end []byte) error {
	if _, err := s.file.Write(s.rows); err != nil {
		return temporaryFileError(err)
	}
	s.digest.Write(s.rows)
	s.span.End = end
	s.spans, s.offsets = append(s.spans, s.span), append(s.offsets, s.offsets[len(s.spans)]+int64(len(s.rows)))
	s.span, s.rows = bulkload.Span{Start: end}, s.rows[:0]
	return nil
}

// keys is bulkload.Source.Keys. It returns the rest of the span that has start.
func (s *staged) keys(_ context.Context, start, _ []byte) iter.Seq2[client.KeyValue, error] {
	return func(yield func(client.KeyValue, error) bool) {
		i := sort.Search(len(s.spans), func(i int) bool { return bytes.Compare(s.spans[i].Start, start) > 0 }) - 1
		rows := make(shard.RestoreRows, s.offsets[i+1]-s.offsets[i])
		if _, err := s.file.ReadAt(rows, s.offsets[i]); err != nil {
			yield(client.KeyValue{}, temporaryFileError(err))
			return
		}
		for row := range rows.All() {
			row.Key = row.Key[1:]
			if bytes.Compare(row.Key, start) >= 0 && !yield(client.KeyValue(row), nil) {
				return
			}
		}
	}
}
