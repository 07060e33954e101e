package spool

import (
	"bufio"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"os"
	"slices"
)

const (
	runBytes    = 8 << 20
	headerBytes = 12 // of a record in the file: 8 bytes of rank, 4 of length
	recordBytes = 32 // of a record in memory, without its data
)

// TempFile returns an empty file without a name on the disk of dir; "" is os.TempDir. The caller closes it.
func TempFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, "kiloraft-spool-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Spool holds records, and returns them in order of rank. Those of one rank keep the order in which they were added. It is not
// safe for concurrent use. After an error only Close may be called.
type Spool struct {
	file       *os.File
	fileBytes  int64
	checkSpace func(bytes int) error
	runs       runs

	pending      []record // the next run
	pendingBytes int
}

type record struct {
	rank int64
	data []byte
}

// New returns an empty Spool in a TempFile. checkSpace, unless it is nil, is called before the file grows by at most that many bytes.
// Its error is returned by the method that wanted to write.
func New(dir string, checkSpace func(bytes int) error) (*Spool, error) {
	f, err := TempFile(dir)
	if err != nil {
		return nil, err
	}
	return &Spool{file: f, checkSpace: checkSpace}, nil
}

// Close gives the file's space back.
func (s *Spool) Close() { _ = s.file.Close() }

// Add adds a record of less than 4 GiB. It keeps data.
func (s *Spool) Add(rank int64, data []byte) error {
	s.pending = append(s.pending, record{rank, data})
	if s.pendingBytes += recordBytes + len(data); s.pendingBytes < runBytes {
		return nil
	}
	return s.writeRun()
}

func (s *Spool) writeRun() error {
	if len(s.pending) == 0 {
		return nil
	}
	if s.checkSpace != nil {
		if err := s.checkSpace(s.pendingBytes); err != nil {
			return err
		}
	}
	slices.SortStableFunc(s.pending, func(a, b record) int { return cmp.Compare(a.rank, b.rank) })
	start, w := s.fileBytes, bufio.NewWriterSize(s.file, 256<<10)
	for _, r := range s.pending {
		header := binary.BigEndian.AppendUint64(w.AvailableBuffer(), uint64(r.rank))
		_, _ = w.Write(binary.BigEndian.AppendUint32(header, uint32(len(r.data)))) // Flush returns the error
		_, _ = w.Write(r.data)
		s.fileBytes += int64(headerBytes + len(r.data))
	}
	first := s.pending[0]
	heap.Push(&s.runs, &run{rank: first.rank, offset: start + headerBytes, length: int64(len(first.data)), end: s.fileBytes})
	s.pending, s.pendingBytes = nil, 0
	return w.Flush()
}

// Drain removes all records and passes them to visit, which owns data. It stops at the first error and returns it.
func (s *Spool) Drain(visit func(rank int64, data []byte) error) error {
	if err := s.writeRun(); err != nil {
		return err
	}
	for len(s.runs) > 0 {
		r := s.runs[0]
		b := make([]byte, min(r.length+headerBytes, r.end-r.offset))
		if _, err := s.file.ReadAt(b, r.offset); err != nil {
			return err
		}
		if err := visit(r.rank, b[:r.length:r.length]); err != nil {
			return err
		}
		if next := b[r.length:]; len(next) > 0 {
			r.offset += int64(len(b))
			r.rank, r.length = int64(binary.BigEndian.Uint64(next)), int64(binary.BigEndian.Uint32(next[8:]))
			heap.Fix(&s.runs, 0)
		} else {
			heap.Pop(&s.runs)
		}
	}
	return nil
}

// run is what is left of a sorted part of the file.
type run struct {
	rank, offset, length int64 // of the next record's data
	end                  int64
}

// runs implements heap.Interface.
type runs []*run

func (h runs) Len() int      { return len(h) }
func (h runs) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h runs) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].rank, h[j].rank), cmp.Compare(h[i].offset, h[j].offset)) < 0
}
func (h *runs) Push(r any) { *h = append(*h, r.(*run)) }
func (h *runs) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
