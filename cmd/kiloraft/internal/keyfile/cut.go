package keyfile

// An export may be cut within a record, or between two.
//
// Within a record, JSON is malformed, and a row of CSV lacks cells. A last line without a line end shows nothing by
// itself, because editors save files that way.
//
// For a cut between records, the field or column "export" marks the last one. The first record of JSON and the header
// of CSV announce that mark. It is on a record, not on a line of its own, so that other readers find only keys. Marks
// are counted, so an export may be sorted, extended, or joined with others.

import (
	"errors"
	"strings"
)

// The field of the marks, and its values.
const markField, firstMark, lastMark = "export", "first", "last"

var (
	errNoLast = errors.New(`the export is truncated: its last record, which is marked "last", is missing; copy the ` +
		"file again or, if you removed that record, pass --partial")
	errCutHeader = errors.New("the export is truncated before the end of its header; copy the file again or, if it " +
		"is meant to have no keys, pass --partial")
	errCutRow = errors.New("the export is truncated in the middle of this row; copy the file again or, if you " +
		"wrote that row, end it with a newline")
	errMaybeCut = errors.New("the export may be truncated in the middle of this row; if the row is complete, end it " +
		"with a newline")
)

// Mark returns the field "export" of a record of JSON, or "" if it has none.
func Mark(first, last bool) string {
	switch {
	case first == last:
		return ""
	case first:
		return firstMark
	}
	return lastMark
}

func (s *source) noteMark(mark string) {
	switch strings.ToLower(strings.TrimSpace(mark)) {
	case firstMark:
		s.unfinished++
	case lastMark:
		s.unfinished--
	}
}

// checkEnd is called at the end of a file.
func (s *source) checkEnd() error {
	if s.unfinished > 0 && !s.AcceptPart {
		return errNoLast
	}
	return nil
}

// isCutHeader reports whether a line is only the beginning of an export's header. Two such beginnings are also whole
// files without keys and without their line end.
func isCutHeader(line string) bool {
	return line != exportedHeader && strings.HasPrefix(exportedHeader, line) &&
		line != keyField+","+valueField && line != valueColumns
}

// checkUnendedRow fails if the last row of an export, which has no line end, may have lost a part of its value.
func (h *header) checkUnendedRow(row []string) error {
	switch {
	case len(row) < len(h.names):
		return errCutRow
	case h.isExport, h.cell(row, valueField) != "", strings.HasSuffix(h.cell(row, base64Field), "="):
		return nil
	}
	return errMaybeCut // base64 is the last cell under shortHeader, and any four characters could have followed
}
