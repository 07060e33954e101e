package keyhistory

import "errors"

// PageBytesMax ends a page of large values early.
const PageBytesMax = 16 << 20

// ErrCompacted is the error of Source.ReadAt for a revision that can no longer be read.
var ErrCompacted = errors.New("the revision is compacted")

// Version is a put or a delete.
type Version[P any] struct {
	Revision uint64
	Deleted  bool
	Put      P
	Bytes    int // that Put holds
}

// Source reads one key. P is what it tells of a put.
type Source[P any] interface {
	// ReadAt returns the put whose value the key had at a revision. Its Revision is 0 if there is none.
	ReadAt(revision uint64) (Version[P], error)
	// WatchDeletes calls found with the revisions of the deletes from first to last, in order, and perhaps with later
	// ones. If some may be gone, it returns the revision from which to try again, and otherwise 0.
	WatchDeletes(first, last uint64, found func(revision uint64)) (retained uint64, err error)
}

// Page has consecutive versions, newest first. If Next and Compacted are 0, the key had no older one.
type Page[P any] struct {
	Versions  []Version[P]
	Next      uint64 // the revision at which the next page is read
	Compacted uint64 // versions below it, if there were any, are gone
}

// ReadPage returns the newest versions up to a revision. limit is positive. Errors are those of source.
func ReadPage[P any](source Source[P], revision uint64, limit int) (page Page[P], err error) {
	var deletes *deleteList
	for bytes := 0; revision > 0; {
		v, err := source.ReadAt(revision)
		if errors.Is(err, ErrCompacted) {
			page.Compacted = revision + 1
			break
		}
		if err == nil && v.Revision == 0 && deletes == nil {
			deletes, err = readDeletes(source, revision, limit)
		}
		if err != nil {
			return Page[P]{}, err
		}
		if v.Revision == 0 {
			v = Version[P]{Revision: deletes.take(revision), Deleted: true}
		}
		if v.Revision == 0 {
			page.Compacted = min(deletes.compacted, revision+1)
			break
		}
		if len(page.Versions) == limit || bytes >= PageBytesMax {
			page.Next = revision // not that of v, which may be compacted
			break
		}
		page.Versions = append(page.Versions, v)
		bytes += v.Bytes
		revision = min(v.Revision, revision) - 1
	}
	return page, nil
}

// deleteList has the newest deletes of a key.
type deleteList struct {
	revisions []uint64 // oldest first
	compacted uint64   // deletes below it are unknown
}

// readDeletes keeps enough deletes for a page of limit versions, and for the look beyond it.
func readDeletes[P any](source Source[P], last uint64, limit int) (*deleteList, error) {
	l := new(deleteList)
	for l.compacted <= last {
		retained, err := source.WatchDeletes(max(l.compacted, 1), last, func(revision uint64) {
			if revision <= last {
				l.revisions = append(l.revisions[max(len(l.revisions)-limit, 0):], revision)
			}
		})
		if err != nil || retained == 0 {
			return l, err
		}
		if retained <= l.compacted {
			return nil, ErrCompacted // the source contradicts itself
		}
		l = &deleteList{compacted: retained}
	}
	return l, nil
}

// take removes and returns the newest delete up to a revision, or returns 0.
func (l *deleteList) take(revision uint64) uint64 {
	for len(l.revisions) > 0 {
		newest := l.revisions[len(l.revisions)-1]
		l.revisions = l.revisions[:len(l.revisions)-1]
		if newest <= revision {
			return newest
		}
	}
	return 0
}
