package keyfile

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding"

	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// recordBytesMax bounds the text of a record. JSON may take six characters for a byte.
const recordBytesMax = 6*shard.ValueBytesMax + 1<<20

var errTooLong = fmt.Errorf("a record is longer than %s; is a closing quote missing?", words.Size(recordBytesMax))

// Read calls take for each record of a file, until take or the file has an error. The latter is a LineError. The content
// shows the format.
func Read(file io.Reader, options Options, take func(Record) error) error {
	decoded := input.NewTextReader(file, cmp.Or(options.Encoding, encoding.Nop).NewDecoder())
	s := &source{in: bufio.NewReaderSize(decoded, 64<<10), take: take, atLineStart: true}
	start, _ := s.in.Peek(s.in.Size()) // an error comes again
	s.Options = options
	err := input.CheckFirstLine(start)
	switch text := bytes.TrimSpace(start); {
	case bytes.HasPrefix(start, []byte("PK\x03\x04")), bytes.HasPrefix(start, []byte("\xd0\xcf\x11\xe0")):
		err = errors.New("this is a workbook or an archive; save the sheet as CSV")
	case bytes.HasPrefix(start, []byte("\x1f\x8b")), bytes.HasPrefix(start, []byte("\x28\xb5\x2f\xfd")):
		err = errors.New("the file is compressed; unpack it, for example into `kiloraft kv import -`")
	case errors.Is(err, input.ErrWideEncoding):
		err = fmt.Errorf("the file %w, or for UTF-16 pass --encoding utf-16le or utf-16be", err)
	case err != nil:
		err = fmt.Errorf("the file %w", err)
	case bytes.HasPrefix(text, []byte("{")), bytes.HasPrefix(text, []byte("[")):
		err = readJSON(s)
	default:
		err = readCSV(s)
	}
	if err == nil {
		err = s.checkEnd()
	}
	if options.Partial != nil {
		*options.Partial = s.partial
	}
	switch {
	case s.refusal != nil:
		return s.refusal
	case err == nil || errors.As(err, new(*LineError)):
		return err
	}
	return &LineError{max(s.line, 1), err}
}

// source is the text of a file, and takes its records. A Read ends with its line, so a decoder that has just returned
// something is still on that line.
type source struct {
	in          *bufio.Reader
	rest        []byte // of the last line, or of the part of it that fits the buffer
	line        int
	atLineStart bool
	recordBytes int    // read since the last record
	partial     string // for Options.Partial
	unfinished  int    // exports that have begun, less those whose last record was read

	converter
	take    func(Record) error
	refusal error // of take
}

func (s *source) Read(p []byte) (int, error) {
	if len(s.rest) == 0 {
		var err error
		if s.rest, err = s.in.ReadSlice('\n'); len(s.rest) == 0 {
			return 0, err
		}
		if s.atLineStart {
			s.line++
		}
		s.atLineStart = err == nil
		s.recordBytes += len(s.rest)
	}
	if s.recordBytes > recordBytesMax {
		return 0, errTooLong
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

// yield passes a record on, unless decoding it has failed with err.
func (s *source) yield(r Record, err error) error {
	if err == nil {
		err = r.check()
	}
	if err != nil {
		return &LineError{r.Line, err}
	}
	s.recordBytes, s.refusal = 0, s.take(r)
	return s.refusal
}
