package keyfile

// An aligned table is CSV with blanks around its cells, and often with a rule under its header:
//
//	| key       | value |
//	|-----------|-------|
//	| mail/host | relay |
//
// Only the header and the rule show that a file is one. In any other file, blanks are part of their cells. If the rule
// has + signs, they show where the cells end (csv_grid.go).

import (
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
)

// padding removes the blanks around cells from the text outside quotes.
type padding struct {
	inCell bool // a byte of the current cell has passed
	inner  int  // blanks within the cell that were read, and have not passed yet

	before, after bool // where blanks were removed so far
}

func (p *padding) readByte(in io.ByteScanner, separator byte) (byte, error) {
	if p.inner > 0 {
		p.inner--
		return ' ', nil
	}
	blanks := 0
	b, err := in.ReadByte()
	for ; err == nil && b == ' '; b, err = in.ReadByte() {
		blanks++
	}
	switch {
	case err != nil || b == separator || b == '\r' || b == '\n':
		p.inCell, p.after = false, p.after || (p.inCell && blanks > 0)
	case p.inCell && blanks > 0:
		p.inner = blanks - 1
		return ' ', in.UnreadByte()
	default:
		p.inCell, p.before = true, p.before || blanks > 0
	}
	return b, err
}

var (
	// ruleCell matches a cell of a rule. psql and mysql join the cells with +, so their rule is one cell.
	ruleCell = regexp.MustCompile(`^[ :+]*[-=][-= :+]*$`)
	// rowCount matches the last line of a table of psql or sqlcmd.
	rowCount = regexp.MustCompile(`^\(\d+ rows?( affected)?\)$`)

	errPastFrame = errors.New(`the row has more cells than the header; put a cell with | in quotes`)
)

// isRule reports whether a row is a line that is drawn across the table. "-,-" is a record, unless it has a frame.
func (h *header) isRule(row []string) bool {
	if len(row) == 1 {
		return ruleCell.MatchString(row[0])
	}
	for i, name := range h.names {
		if name != "" && (i >= len(row) || !ruleCell.MatchString(row[i])) {
			return false
		}
	}
	isLong := func(cell string) bool { return len(strings.TrimSpace(cell)) >= 3 }
	return h.isFramed() || slices.ContainsFunc(row, isLong)
}

// isFramed reports whether the header has a bar at both ends.
func (h *header) isFramed() bool {
	return h.separator == '|' && h.names[0] == "" && h.names[len(h.names)-1] == ""
}

// isDecoration reports whether a row of an aligned table is no record.
func (h *header) isDecoration(row []string) bool {
	return h.isRule(row) || (len(row) == 1 && rowCount.MatchString(row[0]))
}
