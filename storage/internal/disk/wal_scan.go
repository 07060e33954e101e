package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
)

// A WAL consists of blocks and chunks like the manifest (manifest.go), with longer headers:
//
//	checksum(4) length(2) type(1) file number(4) sync offset(8) data
//
// The file number tells a chunk from the remains of an older log in a reused file. Chunks of the first WAL
// that Pebble creates in a store have no sync offset. Zeros fill the end of a block that has no room for
// a header. A log that was closed ends in a trailer, which is a short header with the next file number.
const (
	walShortHeaderBytes = 11
	walHeaderBytes      = 19
	walShortTypes       = 5 // the first of four
	walTypes            = 9 // the first of four
)

// walScan is what the content of a WAL says about it.
type walScan struct {
	intact uint64 // bytes before the first chunk that cannot be read
	closed bool   // these end in the trailer
	synced uint64 // bytes that were certainly synced
}

// scanWAL reads the WAL with a file number.
func scanWAL(r io.Reader, file uint64) (walScan, error) {
	var scan walScan
	var proof syncProof
	trailer := binary.LittleEndian.AppendUint32([]byte{6: walShortTypes}, uint32(file)+1)
	buffer := make([]byte, logBlockBytes)
	for start := uint64(0); ; start += logBlockBytes {
		n, err := io.ReadFull(r, buffer)
		if errors.Is(err, io.EOF) {
			return scan, nil
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return scan, err
		}
		for at, skipped := 0, false; at < n; {
			rest, offset := buffer[at:n], start+uint64(at)
			size, syncOffset := walChunk(rest, file)
			switch {
			case size > 0:
				proof.add(offset, syncOffset)
				scan.synced = proof.synced
			case offset == scan.intact && bytes.HasPrefix(rest, trailer):
				scan.intact, scan.closed = offset+uint64(len(trailer)), true
				return scan, nil
			case logBlockBytes-at < walHeaderBytes && bytes.Equal(rest, walZeros[:len(rest)]):
				size = len(rest)
			case !skipped && len(rest) >= walHeaderBytes:
				// The length may be right. A search for the next chunk would find those in a client's value.
				at, skipped = at+walHeaderBytes+int(binary.LittleEndian.Uint16(rest[4:])), true
				continue
			default:
				at = n
				continue
			}
			if offset == scan.intact {
				scan.intact += uint64(size)
			}
			at += size
		}
	}
}

// walChunk reads the chunk at the beginning of b, which ends with the block. size is 0 if there is no
// valid chunk of this file.
func walChunk(b []byte, file uint64) (size int, syncOffset uint64) {
	if len(b) < walShortHeaderBytes || b[6] < walShortTypes || b[6] >= walTypes+4 || binary.LittleEndian.Uint32(b[7:]) != uint32(file) {
		return 0, 0
	}
	header := walShortHeaderBytes
	if b[6] >= walTypes {
		header = walHeaderBytes
	}
	size = header + int(binary.LittleEndian.Uint16(b[4:]))
	if size > len(b) || !hasChunkChecksum(b[:size]) {
		return 0, 0
	}
	if header == walHeaderBytes {
		syncOffset = binary.LittleEndian.Uint64(b[walShortHeaderBytes:])
	}
	return size, syncOffset
}

// syncProof derives from the sync offsets of a WAL's chunks how much of it was synced.
//
// A chunk's sync offset is meant to be the length that was synced when the chunk was made. But Pebble
// (record/log_writer.go, flushLoop) leaves out every write that completes a block. With large or concurrent
// commits the offsets reach a fraction of the truth, and Pebble takes damage beyond that for a torn tail.
//
// The offset still changes only when a sync ends, and one goroutine syncs. Let chunks have the offsets
//
//	a a a b b c
//
// The sync that gave b may have begun before any of these chunks was made. The one that gave c began after
// b was known. By then all chunks with a were complete, except perhaps the last. So c proves that the log was
// synced up to where the last chunk with a begins.
type syncProof struct {
	synced     uint64
	syncOffset uint64 // of the last chunk
	last       uint64 // where that chunk begins
	earlier    uint64 // where the last chunk with a lower sync offset begins
}

// add takes note of the valid chunk that begins at an offset. Chunks are added in order, and some may be left out.
func (p *syncProof) add(offset, syncOffset uint64) {
	if syncOffset > p.syncOffset {
		p.synced = max(p.synced, p.earlier, syncOffset)
		p.syncOffset, p.earlier = syncOffset, p.last
	}
	p.last = offset
}
