package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewTextReader returns the text of a file of any size. A byte order mark selects UTF-8 or UTF-16, and is removed.
// Damaged UTF-16 becomes U+FFFD. A file without a mark goes through unmarked, which is transform.Nop unless the user
// has named an encoding. Line ends stay as they are.
func NewTextReader(file io.Reader, unmarked transform.Transformer) io.Reader {
	return transform.NewReader(file, unicode.BOMOverride(unmarked))
}

// Decode is NewTextReader for a file in memory. It checks nothing; most callers want DecodeText.
func Decode(content []byte) []byte {
	text, _ := io.ReadAll(NewTextReader(bytes.NewReader(content), transform.Nop)) // neither reader can fail
	return text
}

// DecodeText returns the text of a file as valid UTF-8, or an error that names what is wrong with its encoding.
func DecodeText(content []byte) ([]byte, error) {
	text := Decode(content)
	if err := CheckFirstLine(text); err != nil {
		return nil, err
	}
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if !utf8.Valid(line) {
			return nil, fmt.Errorf("must be Unicode text, but line %d is not UTF-8; save it as UTF-8", number)
		}
	}
	return text, nil
}

// The errors of CheckFirstLine.
var (
	ErrWideEncoding = errors.New("must not be UTF-32, or UTF-16 without a byte order mark; save it as UTF-8")
	ErrEndsInCR     = errors.New("must not have lines that end in CR alone; save it as UTF-8 with LF or CRLF")
)

// CheckFirstLine refuses decoded text that may be valid UTF-8 and would still be misread. start is the text, or its
// beginning. Later lines are not checked, because their values may contain NUL and CR.
//
// In UTF-16 and UTF-32, an ASCII character or a line end has a NUL byte beside it. The mark of UTF-32 leaves a NUL at
// the start, too.
func CheckFirstLine(start []byte) error {
	line, _, ended := bytes.Cut(start, []byte("\n"))
	switch {
	case bytes.Contains(start[:min(len(start), 2)], []byte{0}), ended && bytes.HasSuffix(line, []byte{0}):
		return ErrWideEncoding
	case bytes.Contains(bytes.TrimSpace(line), []byte("\r")):
		return ErrEndsInCR
	}
	return nil
}
