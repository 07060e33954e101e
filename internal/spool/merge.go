package spool

import (
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
)

const (
	// readBytes is shared by the buffers of all runs, within the bounds of a buffer.
	readBytes      = 32 << 20
	bufferBytesMin = 16 << 10
	bufferBytesMax = 256 << 10
)

// bufferBytesFor returns the size of the two buffers that each run has.
func bufferBytesFor(runs int) int {
	return min(max(readBytes/2/max(runs, 1), bufferBytesMin), bufferBytesMax)
}

// Record is a record that is being visited. It is valid until the visit ends, and so are its key and data.
type Record struct {
	Key    []byte
	Length int // of the data

	keys, data section
	large      *[]byte // for data that exceeds its buffer; all runs share it
}

// Data reads the data.
func (r *Record) Data() ([]byte, error) { return r.data.peek(r.Length, r.large) }

// Visit passes all records to visit. It stops at the first error and returns it. It may be called again.
func (s *Spool) Visit(visit func(*Record) error) error {
	if err := s.writeRun(); err != nil {
		return err
	}
	s.arena, s.entries = nil, nil
	bufferBytes := bufferBytesFor(len(s.runs))
	var next heads
	var large []byte
	for _, run := range s.runs {
		r := &Record{large: &large,
			keys: section{file: s.file, offset: run.start, end: run.data, bufferBytes: bufferBytes},
			data: section{file: s.file, offset: run.data, end: run.end, bufferBytes: bufferBytes}}
		if err := r.advance(); err != nil {
			return err
		}
		heap.Push(&next, r)
	}
	for len(next) > 0 {
		r := next[0]
		if err := visit(r); err != nil {
			return err
		}
		if r.keys.offset == r.keys.end {
			heap.Pop(&next)
			continue
		}
		if err := r.advance(); err != nil {
			return err
		}
		heap.Fix(&next, 0)
	}
	return nil
}

// advance makes r the next record of its run.
func (r *Record) advance() error {
	r.data.skip(r.Length)
	header, err := r.keys.peek(headerBytes, r.large)
	if err != nil {
		return err
	}
	keyBytes := int(binary.BigEndian.Uint16(header))
	r.Length = int(binary.BigEndian.Uint32(header[2:]))
	r.keys.skip(headerBytes)
	key, err := r.keys.peek(keyBytes, r.large)
	r.Key = append(r.Key[:0], key...)
	r.keys.skip(keyBytes)
	return err
}

// section reads a part of the file from its start to its end. What is skipped is not read, unless it is buffered already.
type section struct {
	file        *File
	offset, end int64
	bufferBytes int
	buffer      []byte
	ahead       []byte // the part of buffer that has the bytes from offset on
}

// peek returns the next n bytes. If the buffer cannot hold them, they are read into large.
func (s *section) peek(n int, large *[]byte) ([]byte, error) {
	switch {
	case n <= len(s.ahead):
		return s.ahead[:n:n], nil
	case n > s.bufferBytes:
		if len(*large) < n {
			*large = make([]byte, n)
		}
		_, err := s.file.ReadAt((*large)[:n], s.offset)
		return (*large)[:n:n], err
	}
	size := min(int64(s.bufferBytes), s.end-s.offset)
	if s.buffer == nil {
		s.buffer = make([]byte, size)
	}
	s.ahead = s.buffer[:size]
	_, err := s.file.ReadAt(s.ahead, s.offset)
	return s.ahead[:n:n], err
}

func (s *section) skip(n int) {
	s.offset += int64(n)
	s.ahead = s.ahead[min(n, len(s.ahead)):]
}

// heads has the next record of each run. It implements heap.Interface.
type heads []*Record

func (h heads) Len() int      { return len(h) }
func (h heads) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h heads) Less(i, j int) bool {
	return cmp.Or(bytes.Compare(h[i].Key, h[j].Key), cmp.Compare(h[i].keys.end, h[j].keys.end)) < 0
}
func (h *heads) Push(r any) { *h = append(*h, r.(*Record)) }
func (h *heads) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
