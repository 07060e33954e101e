package etcdsnapshot

// Invariant: no content of a file makes a walk panic, or take more time or memory than the file's size allows. The checksum does not
// cover damage that etcd's own disk has done.

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
)

const (
	pageBytesMin, pageBytesMax = 512, 1 << 20
	depthMax                   = 64 // of a tree
)

// database reads the pages of a bbolt database. It is safe for concurrent use.
type database struct {
	file io.ReaderAt
	meta meta
	// hasHistory is set if the two meta pages name different trees. In a snapshot they never do.
	hasHistory bool
	// running, if it is not nil, replaces the other fields; see running.go.
	running *os.File
}

// node is a page with its overflow, or the leaf within a bucket's value.
type node struct {
	content []byte
	offset  int64 // in the file
}

// record is a record of a leaf. Its slices are valid during its visit.
type record struct {
	key, value []byte
	offset     int64 // of the value in the file
}

// tree is the root of a tree: a page or, if that is 0, a leaf.
type tree struct {
	page   uint64
	inline node
	bucket string // "": the tree of the buckets
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

func openDatabase(file io.ReaderAt, size int64) (*database, error) {
	d := &database{file: file}
	// The first meta page is at 0, and the second at the size of a page.
	for offset := int64(0); offset <= pageBytesMax && offset+pageHeaderBytes+metaBytes <= size; offset = max(2*offset, pageBytesMin) {
		var b [metaBytes]byte
		if _, err := file.ReadAt(b[:], offset+pageHeaderBytes); err != nil {
			return nil, err
		}
		m, valid := decodeMeta(b[:])
		valid = valid && (offset == 0 || offset == int64(m.pageBytes))
		d.hasHistory = valid && d.meta != meta{} && m.root != d.meta.root
		if valid && (d.meta == meta{} || m.transaction > d.meta.transaction) {
			d.meta = m
		}
		if offset > 0 && offset == int64(d.meta.pageBytes) {
			break
		}
	}
	switch m := d.meta; {
	case m.pageBytes < pageBytesMin || m.pageBytes > pageBytesMax:
		return nil, damaged("it is not a database of bbolt")
	case m.pages > uint64(size)/uint64(m.pageBytes):
		return nil, damaged("its database is cut off")
	}
	return d, nil
}

// buckets returns the buckets of these names. One that the database lacks is nil.
func (d *database) buckets(names ...string) (map[string]*tree, error) {
	found := map[string]*tree{}
	err := d.walk(&tree{page: d.meta.root}, func(r record) error {
		switch {
		case !slices.Contains(names, string(r.key)):
		case len(r.value) < bucketBytes:
			return damaged("the bucket %s is malformed", r.key)
		default:
			inline := node{slices.Clone(r.value[bucketBytes:]), r.offset + bucketBytes}
			found[string(r.key)] = &tree{page: native.Uint64(r.value), inline: inline, bucket: string(r.key)}
		}
		return nil
	})
	return found, err
}

// walk passes the records of a tree, which may be nil, to visit in order. It stops at the first error and returns it.
func (d *database) walk(t *tree, visit func(record) error) error {
	return (&walk{database: d, visit: visit}).run(t)
}

// lastKey returns the last key of a tree, or nil.
func (d *database) lastKey(t *tree) (key []byte, err error) {
	err = (&walk{database: d, onlyLast: true, visit: func(r record) error {
		key = slices.Clone(r.key)
		return nil
	}}).run(t)
	return key, err
}

// walk is one pass over a tree.
type walk struct {
	*database
	visit    func(record) error
	onlyLast bool   // child of each branch
	after    []byte // records up to this key are skipped
	buffers  [depthMax][]byte
	pages    uint64 // that were read; more than the database has mean a cycle
}

func (w *walk) run(t *tree) error {
	switch {
	case t == nil:
		return nil
	case w.running != nil:
		return w.runResuming(t.bucket)
	case t.page == 0:
		return w.visitNode(t.inline, 0)
	}
	return w.visitPage(t.page, 0)
}

func (w *walk) visitPage(id uint64, depth int) error {
	if id >= w.meta.pages || depth == depthMax {
		return damaged("page %d is out of place", id)
	}
	size := int(w.meta.pageBytes)
	n := node{content: slices.Grow(w.buffers[depth][:0], size)[:size], offset: int64(id) * int64(size)}
	if _, err := w.file.ReadAt(n.content, n.offset); err != nil {
		return err
	}
	h := decodePageHeader(n.content)
	if w.pages += 1 + uint64(h.overflow); h.id != id || uint64(h.overflow) >= w.meta.pages-id || w.pages > w.meta.pages {
		return damaged("page %d is out of place", id)
	}
	if more := int(h.overflow) * size; more > 0 {
		n.content = slices.Grow(n.content, more)[:size+more]
		if _, err := w.file.ReadAt(n.content[size:], n.offset+int64(size)); err != nil {
			return err
		}
	}
	w.buffers[depth] = n.content
	return w.visitNode(n, depth)
}

func (w *walk) visitNode(n node, depth int) error {
	malformed := func() error { return damaged("the page at byte %d is malformed", n.offset) }
	if len(n.content) < pageHeaderBytes {
		return malformed()
	}
	h := decodePageHeader(n.content)
	end := pageHeaderBytes + elementBytes*int64(h.count)
	if h.flags != branchPage && h.flags != leafPage || end > int64(len(n.content)) {
		return malformed()
	}
	start := int64(pageHeaderBytes)
	if w.onlyLast {
		start = max(start, end-elementBytes)
	}
	for at := start; at < end; at += elementBytes {
		element := n.content[at:]
		if h.flags == branchPage {
			if at+elementBytes < end && w.skipsUpTo(element[elementBytes:]) {
				continue
			}
			if err := w.visitPage(native.Uint64(element[8:]), depth+1); err != nil {
				return err
			}
			continue
		}
		key := at + int64(native.Uint32(element[4:]))
		value := key + int64(native.Uint32(element[8:]))
		valueEnd := value + int64(native.Uint32(element[12:]))
		if valueEnd > int64(len(n.content)) {
			return malformed()
		}
		if w.after != nil && bytes.Compare(n.content[key:value], w.after) <= 0 {
			continue
		}
		if err := w.visit(record{key: n.content[key:value], value: n.content[value:valueEnd], offset: n.offset + value}); err != nil {
			return err
		}
	}
	return nil
}

// skipsUpTo reports whether all records before an element of a branch are skipped.
func (w *walk) skipsUpTo(element []byte) bool {
	key := int64(native.Uint32(element))
	end := key + int64(native.Uint32(element[4:]))
	return w.after != nil && end <= int64(len(element)) && bytes.Compare(element[key:end], w.after) <= 0
}
