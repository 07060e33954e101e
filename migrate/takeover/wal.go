package takeover

// etcd's log is a series of files SEQUENCE-INDEX.wal, where INDEX is that of the file's first entry. A file is a series
// of frames, and then zeros. A frame is a little-endian word with the length of a record, that record, and padding. A
// record is the message {1: type, 2: checksum, 3: data}. The checksum is the CRC-32C of all data so far.

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kiloraft/kiloraft/etcd/datadir"
)

// The types of records, and their data.
const (
	metadataRecord = 1 // {1: member ID, 2: cluster ID}
	entryRecord    = 2 // {1: 0 unless the members change, 2: term, 3: index, 4: request}
	stateRecord    = 3 // {1: term, 2: vote, 3: committed index}
	checksumRecord = 4 // none; its checksum is that of the files before
)

const (
	// recordBytesMax is far above the largest request.
	recordBytesMax = 256 << 20
	// requestBytesMax bounds the requests that are kept for their evaluation. Later ones count as writes.
	requestBytesMax = 32 << 20
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errTorn    = errors.New("it has a damaged or half written record")
)

// logEntry is an entry of the log.
type logEntry struct {
	index uint64
	data  []byte // nil: it was not kept
}

// wal is what a log says beyond a database and a snapshot of the v2 store.
type wal struct {
	applied, snapshot uint64 // their indexes

	member, cluster uint64
	committed       uint64
	last            uint64     // the index of the last entry
	missing         uint64     // the highest index before that for which no entry was read
	requests        []logEntry // after applied, those that may change keys, leases or users
	requestBytes    int
	changes         []logEntry // of the members
	v2Writes        []logEntry // after snapshot, those of clients of the API v2
}

// read reads the files that have entries after either index. A running etcd may be writing the last record.
func (w *wal) read(dir string, running bool) error {
	names := datadir.Logs(dir)
	if len(names) == 0 {
		return fmt.Errorf("%s has no log; give the --wal-dir with which etcd ran, or restore a "+
			"snapshot with `etcdutl snapshot restore`", dir)
	}
	first := 0
	for i, name := range names {
		var sequence, index uint64
		_, err := fmt.Sscanf(name, "%x-%x.wal", &sequence, &index)
		if err == nil && index <= min(w.applied, w.snapshot)+1 {
			first = i
		}
	}
	for _, name := range names[first:] {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		err = errors.Join(w.parseLog(bufio.NewReader(f)), f.Close())
		isBeingWritten := running && name == names[len(names)-1] && errors.Is(err, errTorn)
		if err != nil && !isBeingWritten {
			return fmt.Errorf("%s: %w", f.Name(), err)
		}
	}
	w.committed = max(w.committed, w.applied, w.snapshot)
	return nil
}

// parseLog reads one file.
func (w *wal) parseLog(r io.Reader) error {
	var checksum uint32
	for {
		var word uint64
		switch err := binary.Read(r, binary.LittleEndian, &word); {
		case err == io.EOF || (err == nil && word == 0):
			return nil
		case err != nil:
			return err
		}
		length, padding := word&(1<<56-1), word>>56&7
		frame, err := io.ReadAll(io.LimitReader(r, int64(min(length+padding, recordBytesMax))))
		if err != nil || uint64(len(frame)) < length+padding {
			return errors.Join(errTorn, err)
		}
		numbers, fields, ok := fieldsOf(frame[:length])
		data := fields[3]
		if checksum = crc32.Update(checksum, castagnoli, data); numbers[1] == checksumRecord {
			checksum = uint32(numbers[2])
		}
		if !ok || checksum != uint32(numbers[2]) || !w.note(numbers[1], data) {
			return errTorn
		}
	}
}

// note reports whether the data of a record is well formed.
func (w *wal) note(kind uint64, data []byte) bool {
	numbers, fields, ok := fieldsOf(data)
	switch kind {
	case metadataRecord:
		w.member, w.cluster = numbers[1], numbers[2]
	case stateRecord:
		w.committed = numbers[3]
	case entryRecord:
		w.noteEntry(logEntry{numbers[3], fields[4]}, numbers[1] != 0)
	default:
		return true
	}
	return ok
}

func (w *wal) noteEntry(e logEntry, changesMembers bool) {
	if e.index > w.last+1 {
		w.missing = e.index - 1
	}
	// A new leader's entry replaces all from its index on.
	w.last, w.requests, w.changes = e.index, before(w.requests, e.index), before(w.changes, e.index)
	w.v2Writes = before(w.v2Writes, e.index)
	switch v2 := v2WriteOf(e.data); {
	case changesMembers:
		w.changes = append(w.changes, e)
	case v2 != nil && e.index > w.snapshot:
		w.v2Writes = append(w.v2Writes, logEntry{e.index, v2})
	case e.index > w.applied && decodeWrite(e.data) != nil:
		w.requestBytes += len(e.data)
		if w.requestBytes > requestBytesMax {
			e.data = nil
		}
		w.requests = append(w.requests, e)
	}
}

func before(entries []logEntry, index uint64) []logEntry {
	n, _ := slices.BinarySearchFunc(entries, index, func(e logEntry, i uint64) int { return cmp.Compare(e.index, i) })
	return entries[:n]
}

// fieldsOf returns the integers and the bytes of a message, by their field numbers.
func fieldsOf(b []byte) (numbers [13]uint64, data [13][]byte, ok bool) {
	for len(b) > 0 {
		field, kind, length := protowire.ConsumeField(b)
		if length < 0 {
			return numbers, data, false
		}
		_, _, tagLength := protowire.ConsumeTag(b)
		switch {
		case int(field) >= len(numbers):
		case kind == protowire.BytesType:
			data[field], _ = protowire.ConsumeBytes(b[tagLength:])
		case kind == protowire.VarintType:
			numbers[field], _ = protowire.ConsumeVarint(b[tagLength:])
		}
		b = b[length:]
	}
	return numbers, data, true
}
