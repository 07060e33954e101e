package etcdsnapshot

// A tree is written from sorted records, each page once: a leaf when it is full, and a branch after its children. So only one node of
// each level is in memory.
//
// The meta pages come first, and name the last page. So a database is laid out twice: once to count its pages, which needs only the
// lengths of the values, and once to write them.
//
// Invariants:
//
//   - The layout follows from the lengths of keys and values alone.
//   - Every branch has two children at least. bbolt panics when it rebalances the only child of a branch.

import (
	"io"
	"slices"
)

const (
	pageBytes     = 4096
	freelistID    = 2
	firstTreePage = 3
	// A leaf runs through further pages while more than one in wasteShare of its bytes would be unused.
	wasteShare = 16
	// childrenMax is the fan-out of a branch. That many revisions fit into one page.
	childrenMax = 112
)

// pageWriter writes pages in order. Its first error stays, and ends the writing.
type pageWriter struct {
	out    io.Writer // nil: pages are only counted
	next   uint64
	buffer []byte
	err    error
}

var padding [pageBytes]byte

func pagesFor(bytes int) int { return (bytes + pageBytes - 1) / pageBytes }

// write appends a page whose content has that many bytes, and returns its ID. While pages are only counted, content may be missing.
func (w *pageWriter) write(flags uint16, count, bytes int, content ...[]byte) uint64 {
	pages := pagesFor(pageHeaderBytes + bytes)
	header := pageHeader{id: w.next, flags: flags, count: uint16(count), overflow: uint32(pages - 1)}
	w.next += uint64(pages)
	w.buffer = header.append(w.buffer[:0])
	w.emit(w.buffer)
	for _, b := range content {
		w.emit(b)
	}
	w.emit(padding[:pages*pageBytes-pageHeaderBytes-bytes])
	return header.id
}

func (w *pageWriter) emit(b []byte) {
	if w.out != nil && w.err == nil {
		_, w.err = w.out.Write(b)
	}
}

// writeHead writes the pages before firstTreePage.
func (w *pageWriter) writeHead(m meta) {
	m.pageBytes, m.freelist = pageBytes, freelistID
	for m.transaction = 0; m.transaction < 2; m.transaction++ {
		w.write(metaPage, 0, metaBytes, m.append(nil))
	}
	w.write(freelistPage, 0, 0)
}

// treeWriter writes one tree.
type treeWriter struct {
	pages *pageWriter
	flags uint32 // of its records

	// The leaf that is being filled.
	firstKey     []byte
	lengths      []recordLengths
	records      []byte // keys and values
	recordsBytes int    // which they have, also if pages are only counted

	levels   [][]child // whose parents are not written yet; the leaves first
	elements []byte
}

type recordLengths struct{ key, value int }

type child struct {
	firstKey []byte
	page     uint64
}

// put appends a record. Keys come in order.
func (t *treeWriter) put(key, value []byte) error {
	return t.putLazily(key, len(value), func() ([]byte, error) { return value, nil })
}

// putLazily is put for a value that is read only if pages are written.
func (t *treeWriter) putLazily(key []byte, valueBytes int, read func() ([]byte, error)) error {
	used := pageHeaderBytes + elementBytes*len(t.lengths) + t.recordsBytes
	if size := pagesFor(used) * pageBytes; size-used < elementBytes+len(key)+valueBytes && size-used <= size/wasteShare {
		t.writeLeaf()
	}
	if len(t.lengths) == 0 {
		t.firstKey = slices.Clone(key)
	}
	t.lengths, t.recordsBytes = append(t.lengths, recordLengths{len(key), valueBytes}), t.recordsBytes+len(key)+valueBytes
	if t.pages.out == nil {
		return nil
	}
	value, err := read()
	if err != nil {
		return err
	}
	t.records = append(append(t.records, key...), value...)
	return t.pages.err
}

func (t *treeWriter) writeLeaf() {
	b, position := t.elements[:0], elementBytes*len(t.lengths)
	for _, l := range t.lengths {
		b = native.AppendUint32(native.AppendUint32(b, t.flags), uint32(position))
		b = native.AppendUint32(native.AppendUint32(b, uint32(l.key)), uint32(l.value))
		position += l.key + l.value - elementBytes
	}
	page := t.pages.write(leafPage, len(t.lengths), len(b)+t.recordsBytes, b, t.records)
	t.elements, t.lengths, t.records, t.recordsBytes = b, t.lengths[:0], t.records[:0], 0
	t.addChild(0, child{t.firstKey, page})
}

// addChild writes a branch only when two children are left over for the next one.
func (t *treeWriter) addChild(level int, c child) {
	if level == len(t.levels) {
		t.levels = append(t.levels, nil)
	}
	if t.levels[level] = append(t.levels[level], c); len(t.levels[level]) == childrenMax+2 {
		t.writeBranch(level, childrenMax)
	}
}

// writeBranch writes the parent of the first children of a level.
func (t *treeWriter) writeBranch(level, count int) {
	children := t.levels[level][:count]
	b, position := t.elements[:0], elementBytes*count
	for _, c := range children {
		b = native.AppendUint64(native.AppendUint32(native.AppendUint32(b, uint32(position)), uint32(len(c.firstKey))), c.page)
		position += len(c.firstKey) - elementBytes
	}
	for _, c := range children {
		b = append(b, c.firstKey...)
	}
	parent := child{children[0].firstKey, t.pages.write(branchPage, count, len(b), b)}
	t.elements, t.levels[level] = b, slices.Delete(t.levels[level], 0, count)
	t.addChild(level+1, parent)
}

// finish writes what is left, and returns the root page.
func (t *treeWriter) finish() uint64 {
	t.writeLeaf() // it is empty only if the tree is
	for level := 0; ; level++ {
		children := t.levels[level]
		if len(children) == 1 { // a level that has a parent has two left
			return children[0].page
		}
		t.writeBranch(level, len(children))
	}
}
