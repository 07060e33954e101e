package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// The manifest is Pebble's log of the files that make up the store. It has the format of
// LevelDB's logs: blocks of 32 KiB that consist of chunks
//
//	checksum(4) length(2) type(1) data
//
// A record is one chunk (full) or several (first, middle, last). A first chunk has no data
// if only its header fits into the block.
const (
	logBlockBytes    = 32 << 10
	chunkHeaderBytes = 7
	fullRecord       = 1
	firstOfRecord    = 2
	lastOfRecord     = 4
)

// Tags of the fields with which a record of the manifest begins, if it has them.
const (
	tagComparer = 1 // a string
	tagFirstWAL = 2 // a number
)

// InitialRecords is the number of records that Pebble syncs before it switches to a new manifest: the state so far, and
// the next change. It switches at each start, and when the manifest has grown too large.
const InitialRecords = 2

// ManifestScan is what the content of a manifest says about it.
type ManifestScan struct {
	Name     string // "": the store has no manifest
	Intact   uint64 // bytes up to the end of the last record before the first one that cannot be read
	Records  int    // in these bytes
	initial  uint64 // bytes of the initial records
	firstWAL uint64 // by these records, the WALs with lower numbers are flushed
	damage   error  // the manifest is corrupt before its last record
}

// Reaches reports whether the intact part has all that a manifest had at a length.
func (m ManifestScan) Reaches(length LogLength) bool {
	file, _ := manifestNumber(m.Name)
	return file > length.File || (file == length.File && m.Intact >= length.Bytes)
}

// scanManifest reads the current manifest of the store in dir.
//
// Pebble takes the first record that it cannot read for one that a crash has cut short. It
// opens the store as it was before that record, and deletes the files that were written
// since. Replicas would have forgotten their votes and acknowledgements.
//
// The two cases can be distinguished. Each record is synced before the next one is written,
// so no record begins after one that a crash has cut short.
func scanManifest(fs vfs.FS, dir string) (ManifestScan, error) {
	desc, err := pebble.Peek(dir, fs)
	if err != nil || !desc.Exists {
		return ManifestScan{}, err
	}
	f, err := fs.Open(desc.ManifestFilename)
	if err != nil {
		return ManifestScan{}, err
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		return ManifestScan{}, err
	}
	scan := ManifestScan{Name: fs.PathBase(desc.ManifestFilename)}
	at, record := 0, []byte(nil)
	for data, next, kind := manifestChunk(b, at); kind != 0; data, next, kind = manifestChunk(b, at) {
		at, record = next, append(record, data...)
		if kind == fullRecord || kind == lastOfRecord {
			scan.Intact, scan.firstWAL = uint64(at), max(scan.firstWAL, firstWALOf(record))
			scan.Records, record = scan.Records+1, record[:0]
			if scan.Records <= InitialRecords {
				scan.initial = scan.Intact
			}
		}
	}
	for p := at + 1; p < len(b) && scan.damage == nil; p++ {
		if _, _, kind := manifestChunk(b, p); kind == fullRecord || kind == firstOfRecord {
			scan.damage = fmt.Errorf("%s: the record at byte %d cannot be read, and one at byte %d can", scan.Name, at, p)
		}
	}
	return scan, nil
}

// CheckManifest returns an error if the manifest is corrupt before its last record.
func CheckManifest(fs vfs.FS, dir string) error {
	scan, err := scanManifest(fs, dir)
	return errors.Join(err, scan.damage)
}

// firstWALOf returns the number below which a record of the manifest declares WALs flushed, or 0. Pebble's
// decoder is internal; the order of the fields is that of its VersionEdit.Encode.
func firstWALOf(record []byte) uint64 {
	r := codec.NewReader(record)
	tag := r.Uvarint()
	if tag == tagComparer {
		r.Bytes()
		tag = r.Uvarint()
	}
	if tag != tagFirstWAL {
		return 0
	}
	return r.Uvarint()
}

// manifestChunk reads the chunk at an offset, and returns the offset of the next one. kind
// is 0 if there is no valid chunk.
func manifestChunk(b []byte, at int) (data []byte, next int, kind byte) {
	if left := logBlockBytes - at%logBlockBytes; left < chunkHeaderBytes {
		at += left // too short for a header: the rest of the block is padding
	}
	if at+chunkHeaderBytes > len(b) {
		return nil, at, 0
	}
	next = at + chunkHeaderBytes + int(binary.LittleEndian.Uint16(b[at+4:]))
	kind = b[at+6]
	if next > len(b) || next > at-at%logBlockBytes+logBlockBytes || kind < fullRecord || kind > lastOfRecord {
		return nil, at, 0
	}
	if !hasChunkChecksum(b[at:next]) {
		return nil, at, 0
	}
	return b[at+chunkHeaderBytes : next], next, kind
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// hasChunkChecksum reports whether a chunk of a manifest or a WAL has the right checksum.
func hasChunkChecksum(chunk []byte) bool {
	const mask = 0xa282ead8
	sum := crc32.Checksum(chunk[6:], castagnoli)
	return (sum>>15|sum<<17)+mask == binary.LittleEndian.Uint32(chunk)
}
