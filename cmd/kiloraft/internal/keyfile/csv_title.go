package keyfile

import (
	"errors"
	"slices"
	"strings"
)

var errAboveHeader = errors.New("this row looks like a record but is above the header, as after sorting; move the " +
	"header to the first line or, if the row is a title, delete it")

// checkTitle fails if the lines above the header have a record.
func (h *header) checkTitle(lines []string) error {
	isEmpty := func(line string) bool { return strings.Trim(line, " \r\n"+string(h.separator)) == "" }
	for i, line := range lines {
		if isEmpty(line) || strings.HasPrefix(strings.TrimLeft(line, `"`), "sep=") {
			continue
		}
		text := strings.Join(lines[i:], "") // a record may have several lines
		if strings.Count(text, string(h.separator)) >= cellsMax {
			return &LineError{i + 1, errAboveHeader}
		}
		rows := h.newReader(strings.NewReader(text))
		rows.LazyQuotes = true
		row, _ := rows.Read() // with LazyQuotes, any text is a row
		h.trim(row)
		if h.looksLikeRecord(row, slices.ContainsFunc(lines[i:], isEmpty)) {
			return &LineError{i + 1, errAboveHeader}
		}
	}
	return nil
}

// looksLikeRecord judges a row above the header. One with the header's cells is a record. But a spreadsheet also pads a
// title with empty cells, and a title may have a comma. So any other row is a title if it has a space where prose has
// one, or if an empty line sets it off, which sorting would have moved.
func (h *header) looksLikeRecord(row []string, isSetOff bool) bool {
	key := h.cell(row, keyField)
	filled := len(slices.DeleteFunc(slices.Clone(row), func(cell string) bool { return !isFilled(cell) }))
	switch {
	case key == "" || h.isDecoration(row) || !h.reachesValue(row):
		return false
	case len(row) == len(h.names) && filled > 1:
		return true
	case isSetOff:
		return false
	case len(row) == len(h.names) && (h.isExport || h.origin == exported):
		return true
	}
	return !strings.Contains(key, " ") && !strings.HasPrefix(h.cell(row, valueField), " ")
}
