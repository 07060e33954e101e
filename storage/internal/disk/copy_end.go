package disk

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// A copy's WAL may end before its file SYNCED says for two reasons. The store ran, and wrote on after the WAL was read.
// Or the store had crashed, and its disk has damaged the WAL. The second must be refused, as the original would be.
//
// If the two names of SYNCED differ in the copy, the store ran. Otherwise the place where the WAL breaks off decides.
// A reader that is ahead of the writer finds there what the file had before: nothing, zeros, or an older log. That
// begins where a chunk would, or at a page if a write was under way. Anything else is damage.
//
// In an encrypted WAL, zeros and an older log both read as noise. So there any bytes that begin no chunk of this log
// count as unwritten if no chunk follows them. A hole always counts as damage.
//
// A disk that drops the whole end of a WAL at such a place leaves the very bytes of a copy of a running store. No
// check can tell them apart, so the caller keeps what it cuts, and logs an error.
const (
	// pageBytes divides the unit in which a write becomes visible.
	pageBytes = 4 << 10
	// walEndBytesMax bounds what is searched for chunks after the end of a WAL. It is a number of blocks.
	walEndBytesMax = 32 * logBlockBytes
)

// CopyEnd says how the logs of a copy end.
type CopyEnd struct {
	Lacks   string // describes what was written and cannot be used; "": the logs end as after a crash
	Damaged bool   // a store that ran does not explain that
}

// CheckEnd compares the logs that View has returned with all that the copy knows to have been written.
func (c *LiveCopy) CheckEnd(logs LogCheck) (CopyEnd, error) {
	manifest, err := c.checkManifestEnd(logs.Manifest)
	if err != nil || manifest.Damaged {
		return manifest, err
	}
	wal, err := c.checkWALEnd(logs.WALs[len(logs.WALs)-1].File)
	return cmp.Or(wal, manifest), err
}

// checkManifestEnd relies on a manifest only growing: its copy has no hole, and ends with a record or a page.
func (c *LiveCopy) checkManifestEnd(used ManifestScan) (CopyEnd, error) {
	whole, err := scanManifest(c.fs, c.dir)
	info, statErr := c.fs.Stat(c.fs.PathJoin(c.dir, used.Name))
	switch {
	case err != nil || statErr != nil:
		return CopyEnd{}, errors.Join(err, statErr)
	case whole.damage != nil:
		return CopyEnd{Lacks: whole.damage.Error(), Damaged: true}, nil
	case !whole.Reaches(c.synced.manifest) || !whole.Reaches(LogLength{File: c.second.manifest.File}):
		return CopyEnd{Lacks: fmt.Sprintf("%s can be read up to byte %d, and more was synced", whole.Name, whole.Intact),
			Damaged: uint64(info.Size()) > whole.Intact && info.Size()%pageBytes != 0}, nil
	case used.Intact < whole.Intact:
		return CopyEnd{Lacks: whole.Name + " names files that are missing or incomplete"}, nil
	}
	return CopyEnd{}, nil
}

func (c *LiveCopy) checkWALEnd(last uint64) (result CopyEnd, _ error) {
	name := WALName(last)
	f, err := c.fs.Open(c.fs.PathJoin(c.dir, name))
	if err != nil {
		return result, err
	}
	defer f.Close()
	scan, err := scanWAL(f, last)
	if err != nil {
		return result, err
	}
	for _, w := range slices.Concat(c.synced.WALs, c.second.WALs) {
		if w.File == last {
			scan.synced = max(scan.synced, w.Bytes)
		} else if w.File > last && w.Bytes > 0 {
			result.Lacks = "the WAL after " + name + " is missing"
		}
	}
	end, err := readWALEnd(f, last, scan)
	end.noise = c.noise
	switch {
	case scan.intact < scan.synced:
		result = CopyEnd{shortLogText(name, scan.intact, scan.synced), !c.storeRan() && !end.isUnwritten()}
	case end.resumed >= 0:
		result.Lacks = fmt.Sprintf("%s has a hole at byte %d", name, scan.intact)
	}
	return result, err
}

// storeRan reports whether the store is known to have synced a log while it was copied.
func (c *LiveCopy) storeRan() bool {
	return len(c.synced.WALs) > 0 && len(c.second.WALs) > 0 &&
		(c.synced.manifest != c.second.manifest || !slices.Equal(c.synced.WALs, c.second.WALs))
}

// walEnd is the place where a WAL breaks off. Its offsets are those in content.
type walEnd struct {
	file    uint32
	content []byte // begins with a block
	intact  int
	synced  int
	resumed int  // of the next chunk of this log; -1: there is none
	older   int  // of the next chunk or trailer of an older log; -1: there is none
	noise   bool // what the file had before cannot be recognized
}

func readWALEnd(f io.ReaderAt, file uint64, scan walScan) (walEnd, error) {
	start := scan.intact - scan.intact%logBlockBytes
	content, err := io.ReadAll(io.NewSectionReader(f, int64(start), walEndBytesMax))
	e := walEnd{file: uint32(file), content: content, resumed: -1, older: -1,
		intact: int(scan.intact - start), synced: int(scan.synced) - int(start)}
	for at := len(content) - walShortHeaderBytes; at >= e.intact; at-- {
		b := e.content[at:]
		number := binary.LittleEndian.Uint32(b[7:])
		if number == 0 || number > e.file {
			continue
		}
		size, _ := walChunk(b, uint64(number))
		switch {
		case size > 0 && number == e.file:
			e.resumed = at
		case size > 0, b[6] == walShortTypes && isZero(b[:6]) && isZero(b[walShortHeaderBytes:]):
			e.older = at
		}
	}
	return e, err
}

// isUnwritten reports whether the end looks like one that was read before it was written.
func (e walEnd) isUnwritten() bool {
	rest := e.content[e.intact:]
	header := rest[:min(len(rest), walHeaderBytes)]
	switch {
	case len(header) == walHeaderBytes && e.beginsChunk(rest):
		size := walHeaderBytes + int(binary.LittleEndian.Uint16(header[4:]))
		return e.resumed < 0 && !e.hasWrongLength() && e.isHalfWritten(e.intact+size)
	case e.resumed >= 0 && (e.intact%pageBytes == 0 || logBlockBytes-e.intact < walHeaderBytes):
		return false // a page is lost, or the padding of a block is damaged
	case isZero(header):
		return true
	case e.resumed >= 0: // the writer has overtaken the reader, which it does between pages
		return e.older >= 0 && e.resumed/pageBytes > e.intact/pageBytes
	}
	return e.older >= 0 || (e.noise && len(header) == walHeaderBytes) || e.isHalfWritten(e.intact+walHeaderBytes)
}

// beginsChunk reports whether b begins with a header of this log, even if its type or file number is damaged.
func (e walEnd) beginsChunk(b []byte) bool {
	mended := bytes.Clone(b[:min(len(b), logBlockBytes)])
	binary.LittleEndian.PutUint32(mended[7:], e.file)
	for kind := range byte(4) {
		mended[6] = walTypes + kind
		size, _ := walChunk(mended, uint64(e.file))
		if size > 0 || bytes.HasPrefix(b, mended[:walShortHeaderBytes]) {
			return true
		}
	}
	return false
}

// hasWrongLength reports whether the chunk at the end is the last that was synced, and is sound but for its length.
func (e walEnd) hasWrongLength() bool {
	mended := bytes.Clone(e.content[e.intact:min(len(e.content), e.intact+logBlockBytes)])
	binary.LittleEndian.PutUint16(mended[4:], uint16(e.synced-e.intact-walHeaderBytes))
	size, _ := walChunk(mended, uint64(e.file))
	return size > 0
}

// isHalfWritten reports whether the bytes from the end of the log up to limit lack their last pages.
func (e walEnd) isHalfWritten(limit int) bool {
	lastPage := (limit - 1) / pageBytes * pageBytes
	switch {
	case lastPage <= e.intact || limit > e.synced:
		return false
	case len(e.content) < limit:
		return len(e.content)%pageBytes == 0
	case e.older >= 0: // damage to the last chunk neither brings an older one back, nor removes later ones
		return e.older < limit || limit+walHeaderBytes < e.synced
	case e.noise:
		return limit+walHeaderBytes < e.synced
	}
	return isZero(e.content[lastPage:])
}

func isZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }
