package etcdsnapshot

// A running etcd reuses pages, and knows of no reader in another process. But bbolt overwrites no page of a transaction
// before it has committed the next one. So a read is valid if the meta pages are unchanged after it. Otherwise the walk
// begins again at the new root, after the last key that it has visited.

import (
	"errors"
	"io"
	"math"
	"os"
	"slices"
)

// attemptsMax bounds the attempts in a row that visit no record.
const attemptsMax = 1000

var (
	// ErrRunning is the error of Open for a database that OpenRunning can read.
	ErrRunning = errors.New("an etcd is running on it; stop that, or import from its --endpoints")
	errChanged = errors.New("etcd changes its database faster than it can be read; try again")
)

// OpenRunning opens the database of a running etcd, for an estimate. What the Reader returns is of no single revision.
// Its method Keys lends each key with its lease, and with zeros in place of its value.
func OpenRunning(path string) (*Reader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	r := &Reader{file: f, db: &database{running: f}}
	if err := r.readBuckets(); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// runResuming walks a bucket of a database that changes.
func (w *walk) runResuming(bucket string) error {
	var last []byte
	attempts, err := 0, errChanged
	visit := func(r record) error {
		last, attempts = append(last[:0], r.key...), 0
		return w.visit(r)
	}
	for ; errors.Is(err, errChanged) && attempts < attemptsMax; attempts++ {
		attempt := &walk{visit: visit, onlyLast: w.onlyLast, after: slices.Clone(last)}
		err = attempt.runNewest(w.running, bucket)
	}
	return err
}

// runNewest walks a bucket as of the newest transaction, or fails with errChanged.
func (w *walk) runNewest(file io.ReaderAt, bucket string) (err error) {
	if w.database, err = openDatabase(file, math.MaxInt64); err != nil { // the file grows
		return err
	}
	w.file = unchangedFile{file, w.meta}
	if bucket == "" {
		return w.run(&tree{page: w.meta.root})
	}
	trees, err := w.buckets(bucket)
	if err != nil {
		return err
	}
	return w.run(trees[bucket])
}

// unchangedFile reads the pages of one transaction.
type unchangedFile struct {
	file io.ReaderAt
	meta meta
}

// ReadAt implements io.ReaderAt.
func (f unchangedFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.file.ReadAt(b, offset)
	if newest, failure := openDatabase(f.file, math.MaxInt64); failure != nil || newest.meta != f.meta {
		return 0, errChanged
	}
	return n, err
}
