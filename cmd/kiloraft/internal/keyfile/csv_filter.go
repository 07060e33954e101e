package keyfile

import (
	"fmt"
	"io"

	"github.com/kiloraft/kiloraft/internal/words"
)

// cellsMax bounds the cells of a row. It is the width of a spreadsheet.
const cellsMax = 16384

var errTooWide = fmt.Errorf("the row has more than %s cells; put a value with separators in quotes",
	words.Count(cellsMax))

// csvFilter mends two things for package csv. That needs 40 bytes for each cell, so the filter ends a row at cellsMax.
// And it drops the CR of every CRLF, so the filter doubles that CR between quotes. The filter also removes padding,
// because the cells of package csv no longer show which blanks stood in quotes.
type csvFilter struct {
	in        io.ByteScanner
	separator byte
	padding   *padding // nil: blanks are part of their cells

	quoted     bool
	afterCR    bool
	separators int // in this row
}

// Read ends with its row, so that source stays on that line.
func (f *csvFilter) Read(p []byte) (int, error) {
	for i := range p {
		b, err := f.readByte()
		if err != nil {
			return i, err
		}
		afterCR := f.afterCR
		p[i], f.afterCR = b, b == '\r'
		switch {
		case b == '"':
			f.quoted = !f.quoted
		case b == '\n' && f.quoted && afterCR:
			p[i] = '\r'
			return i + 1, f.in.UnreadByte()
		case f.quoted:
		case b == '\n':
			f.separators = 0
			return i + 1, nil
		case b == f.separator:
			f.separators++
			if f.separators >= cellsMax {
				return i, errTooWide
			}
		}
	}
	return len(p), nil
}

func (f *csvFilter) readByte() (byte, error) {
	if f.padding == nil || f.quoted {
		return f.in.ReadByte()
	}
	return f.padding.readByte(f.in, f.separator)
}
