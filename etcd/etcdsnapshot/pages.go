package etcdsnapshot

// The layout of a bbolt database. Its numbers have the byte order of the machine.
//
//	page     id 8, flags 2, count 2, overflow 4; then its content, which may run through `overflow` further pages
//	meta     magic 4, version 4, page size 4, flags 4, root page 8, sequence 8, freelist page 8, pages 8, transaction 8, FNV-1a 8
//	branch   count × (position 4, key length 4, child page 8), then the keys
//	leaf     count × (flags 4, position 4, key length 4, value length 4), then each key with its value
//	bucket   root page 8, sequence 8; if the root page is 0, a leaf follows
//
// A position counts from its element. Pages 0 and 1 are meta pages, and the valid one of the later transaction counts. Its root is a
// tree whose values are the buckets.
//
// Package bbolt is not used, because it maps the file into memory, and writes it only at random and to a disk. The tests compare with it.

import (
	"encoding/binary"
	"hash/fnv"
)

const (
	pageHeaderBytes = 16
	elementBytes    = 16
	metaBytes       = 64
	bucketBytes     = 16

	branchPage   = 0x01
	leafPage     = 0x02
	metaPage     = 0x04
	freelistPage = 0x10

	bucketElement = 0x01

	magic         = 0xed0cdaed
	formatVersion = 2
)

var native = binary.NativeEndian

type pageHeader struct {
	id           uint64
	flags, count uint16
	overflow     uint32
}

func (h pageHeader) append(b []byte) []byte {
	return native.AppendUint32(native.AppendUint16(native.AppendUint16(native.AppendUint64(b, h.id), h.flags), h.count), h.overflow)
}

// decodePageHeader takes at least pageHeaderBytes.
func decodePageHeader(b []byte) pageHeader {
	return pageHeader{id: native.Uint64(b), flags: native.Uint16(b[8:]), count: native.Uint16(b[10:]), overflow: native.Uint32(b[12:])}
}

type meta struct {
	pageBytes                          uint32
	root, freelist, pages, transaction uint64
}

func (m meta) append(b []byte) []byte {
	start := len(b)
	for _, n := range []uint32{magic, formatVersion, m.pageBytes, 0} {
		b = native.AppendUint32(b, n)
	}
	for _, n := range []uint64{m.root, 0, m.freelist, m.pages, m.transaction} {
		b = native.AppendUint64(b, n)
	}
	return native.AppendUint64(b, metaChecksum(b[start:]))
}

// decodeMeta takes at least metaBytes.
func decodeMeta(b []byte) (m meta, valid bool) {
	m = meta{pageBytes: native.Uint32(b[8:]), root: native.Uint64(b[16:]), freelist: native.Uint64(b[32:]), pages: native.Uint64(b[40:]), transaction: native.Uint64(b[48:])}
	return m, native.Uint32(b) == magic && native.Uint32(b[4:]) == formatVersion && native.Uint64(b[56:]) == metaChecksum(b[:56])
}

func metaChecksum(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}
