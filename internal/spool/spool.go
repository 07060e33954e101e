package spool

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

const (
	runBytesMin = 16 << 20
	runBytesMax = 1 << 30
	headerBytes = 6  // of a record in the file: 2 for the length of its key, 4 for that of its data
	entryBytes  = 12 // of a record in memory, besides its key and data
)

// KeyBytesMax bounds the key of a record.
const KeyBytesMax = 1<<16 - 1

// Spool holds records, and returns them in order of their keys. Those of one key keep the order in which they were added. It is not
// safe for concurrent use. After an error only Close may be called.
type Spool struct {
	file       *File
	checkSpace func(bytes int) error
	runs       []extent

	// The next run.
	arena   []byte
	entries []entry
}

// extent is the place of a run in the file. Its keys are in [start, data), its data in [data, end).
type extent struct{ start, data, end int64 }

// entry is the place of a record in the arena. Its key is in [start, data), its data in [data, end).
type entry struct{ start, data, end uint32 }

// New returns an empty Spool in a TempFile. checkSpace, unless it is nil, is called before the file grows by that many bytes.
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

// Add copies a record. Its key has at most KeyBytesMax bytes, and its data less than 2 GiB.
func (s *Spool) Add(key, data []byte) error {
	if len(s.arena)+len(key)+len(data)+entryBytes*len(s.entries) > runBytes(len(s.runs)) {
		if err := s.writeRun(); err != nil {
			return err
		}
	}
	start := len(s.arena)
	s.arena = append(append(s.arena, key...), data...)
	s.entries = append(s.entries, entry{uint32(start), uint32(start + len(key)), uint32(len(s.arena))})
	return nil
}

// runBytes returns the size of the run that follows some others. It takes the memory that reading these will take.
func runBytes(runs int) int { return min(max(2*bufferBytesMin*runs, runBytesMin), runBytesMax) }

func (s *Spool) writeRun() error {
	if len(s.entries) == 0 {
		return nil
	}
	size := headerBytes*len(s.entries) + len(s.arena)
	if s.checkSpace != nil {
		if err := s.checkSpace(size); err != nil {
			return err
		}
	}
	slices.SortFunc(s.entries, func(a, b entry) int {
		return cmp.Or(bytes.Compare(s.arena[a.start:a.data], s.arena[b.start:b.data]), cmp.Compare(a.start, b.start), cmp.Compare(a.end, b.end))
	})
	var run extent
	if len(s.runs) > 0 {
		run.start = s.runs[len(s.runs)-1].end
	}
	run.data, run.end = run.start, run.start+int64(size)
	w := bufio.NewWriterSize(s.file, 256<<10) // Flush returns its errors
	for _, e := range s.entries {
		header := binary.BigEndian.AppendUint16(w.AvailableBuffer(), uint16(e.data-e.start))
		_, _ = w.Write(binary.BigEndian.AppendUint32(header, e.end-e.data))
		_, _ = w.Write(s.arena[e.start:e.data])
		run.data += headerBytes + int64(e.data-e.start)
	}
	for _, e := range s.entries {
		_, _ = w.Write(s.arena[e.data:e.end])
	}
	s.runs, s.arena, s.entries = append(s.runs, run), s.arena[:0], s.entries[:0]
	return w.Flush()
}
