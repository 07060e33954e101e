package takeover

// etcd's log is a series of files SEQUENCE-INDEX.wal, where INDEX is that of the file's first entry. A file is a series
// of frames, and then zeros. A frame is a little-endian word with the length of a record, that record, and padding. A
// record is the message {1: type, 2: checksum, 3: data}. The checksum is the CRC-32C of all data so far.

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/internal/etcd/datadir"
	"github.com/kiloraft/kiloraft/internal/etcd/member"
)

// The types of records, and their data.
const (
	metadataRecord = 1 // {1: member ID, 2: cluster ID}
	entryRecord    = 2 // {1: 0 unless the members change, 2: term, 3: index, 4: request}
	checksumRecord = 4 // none; its checksum is that of the files before
)

// recordBytesMax is far above the largest request.
const recordBytesMax = 256 << 20

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errTorn    = errors.New("it has a damaged or half written record")
)

// wal is what a log says beyond an applied index.
type wal struct {
	applied         uint64
	member, cluster uint64
	writes          []uint64 // the indexes, in order, of the later entries that change anything
}

func (w *wal) lastWrite() uint64 {
	if len(w.writes) == 0 {
		return 0
	}
	return w.writes[len(w.writes)-1]
}

func readWAL(dir string, applied uint64) (*wal, error) {
	names := datadir.Logs(dir)
	if len(names) == 0 {
		return nil, fmt.Errorf("%s has no log; give the --wal-dir with which etcd ran, or restore a "+
			"snapshot with `etcdutl snapshot restore`", dir)
	}
	first := 0
	for i, name := range names {
		var sequence, index uint64
		if _, err := fmt.Sscanf(name, "%x-%x.wal", &sequence, &index); err == nil && index <= applied+1 {
			first = i
		}
	}
	w := &wal{applied: applied}
	for _, name := range names[first:] {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		if err := errors.Join(w.parseLog(bufio.NewReader(f)), f.Close()); err != nil {
			return nil, fmt.Errorf("%s: %w; %s", f.Name(), err, member.FlushAdvice)
		}
	}
	return w, nil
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
		numbers, data, ok := fieldsOf(frame[:length])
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
	if kind != metadataRecord && kind != entryRecord {
		return true
	}
	numbers, request, ok := fieldsOf(data)
	if kind == metadataRecord {
		w.member, w.cluster = numbers[1], numbers[2]
		return ok
	}
	index := numbers[3]
	replaced, _ := slices.BinarySearch(w.writes, index) // a new leader's entry replaces all from its index on
	w.writes = w.writes[:replaced]
	if index > w.applied && (numbers[1] != 0 || isWrite(request)) {
		w.writes = append(w.writes, index)
	}
	return ok
}

// fieldsOf returns the integers of a message by their field numbers, and its one field of bytes.
func fieldsOf(b []byte) (numbers [4]uint64, data []byte, ok bool) {
	for len(b) > 0 {
		field, kind, length := protowire.ConsumeField(b)
		if length < 0 {
			return numbers, nil, false
		}
		_, _, tagLength := protowire.ConsumeTag(b)
		switch {
		case kind == protowire.BytesType:
			data, _ = protowire.ConsumeBytes(b[tagLength:])
		case kind == protowire.VarintType && int(field) < len(numbers):
			numbers[field], _ = protowire.ConsumeVarint(b[tagLength:])
		}
		b = b[length:]
	}
	return numbers, data, true
}

// isWrite reports whether a request may change keys, leases or users. Those of the API v2 have no header.
func isWrite(request []byte) bool {
	var q etcdpb.InternalRaftRequest
	if proto.Unmarshal(request, &q) != nil || q.Header == nil {
		return false
	}
	return q.Put != nil || q.DeleteRange != nil || q.Txn != nil || q.LeaseGrant != nil || q.LeaseRevoke != nil ||
		q.AuthEnable != nil || q.AuthDisable != nil || q.AuthUserAdd != nil || q.AuthUserDelete != nil ||
		q.AuthUserChangePassword != nil || q.AuthUserGrantRole != nil || q.AuthUserRevokeRole != nil ||
		q.AuthRoleAdd != nil || q.AuthRoleGrantPermission != nil || q.AuthRoleRevokePermission != nil ||
		q.AuthRoleDelete != nil
}
