package keyfile

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/shard"
)

// titleLinesMax is the number of lines that may stand above the header.
const titleLinesMax = 20

// formulaSigns are the characters with which a formula begins.
const formulaSigns = "=+-@＝＋－＠"

// exportedHeader is the first line of an export. One without keys, or of a release up to 0.14.0, has shortHeader.
const (
	valueColumns   = keyField + "," + valueField + "," + base64Field
	exportedHeader = valueColumns + "," + leaseField + "," + markField + "\n"
	shortHeader    = valueColumns + "\n"
)

var errNoHeader = errors.New("the file is neither JSON nor CSV with a header; begin it with the line key,value, " +
	"or move its header there after sorting, and save it as UTF-8")

// CSVWriter writes a header, and then records. The caller flushes it.
type CSVWriter struct {
	out   *csv.Writer
	begun bool
}

// NewCSVWriter begins a file.
func NewCSVWriter(w io.Writer) *CSVWriter { return &CSVWriter{out: csv.NewWriter(w)} }

func (w *CSVWriter) begin(header string) {
	if !w.begun {
		w.begun = true
		_ = w.out.Write(columnsOf(header)) // Flush reports it
	}
}

func columnsOf(header string) []string { return strings.Split(strings.TrimSpace(header), ",") }

// Write adds a record. lease is "" for a key without one.
func (w *CSVWriter) Write(key, value []byte, lease string, last bool) error {
	w.begin(exportedHeader)
	mark := ""
	if last {
		mark = lastMark
	}
	text, encoded := string(value), ""
	isControl := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }
	if !utf8.ValidString(text) || strings.ContainsFunc(text, isControl) || hidesFormula(text) {
		text, encoded = "", base64.StdEncoding.EncodeToString(value)
	}
	name := shard.FormatUserKey(key)
	if hidesFormula(name) {
		name = strings.ReplaceAll(name, ";", `\x3b`)
	}
	return w.out.Write([]string{protect(name), protect(text), protect(encoded), lease, mark})
}

// Flush writes what is buffered.
func (w *CSVWriter) Flush() error {
	w.begin(shortHeader) // no row could mark the end
	w.out.Flush()
	return w.out.Error()
}

// isFormula reports whether a spreadsheet might run a cell. Apostrophes in front change nothing, so that unprotect
// finds exactly the cells that protect has changed.
func isFormula(cell string) bool {
	cell = strings.TrimLeftFunc(cell, func(r rune) bool { return r == '\'' || unicode.IsSpace(r) })
	first, _ := utf8.DecodeRuneInString(cell)
	return strings.ContainsRune(formulaSigns, first)
}

// hidesFormula reports whether a spreadsheet that separates by semicolons or tabs, as in much of Europe, might run a part
// of a cell. Quotes do not help: it sees them in the middle of its own cells.
func hidesFormula(cell string) bool {
	separated := false
	for _, r := range cell {
		switch {
		case r == ';' || r == '\t' || r == '\n':
			separated = true
		case r == '"' || unicode.IsSpace(r):
		case separated && strings.ContainsRune(formulaSigns, r):
			return true
		default:
			separated = false
		}
	}
	return false
}

func protect(cell string) string {
	if isFormula(cell) {
		return "'" + cell
	}
	return cell
}

func unprotect(cell string) string {
	if isFormula(cell) {
		return strings.TrimPrefix(cell, "'")
	}
	return cell
}

// header describes the rows of a file.
type header struct {
	names      []string // by nameOf
	cells      []string // as they are written
	origin     origin
	separator  rune
	aligned    bool  // see csv_table.go
	ruled      bool  // a rule follows it
	spaced     bool  // a blank follows each separator, and is no part of the cell
	hasQuotes  bool  // around its own cells
	hasMargins bool  // a blank stands on both sides of its bars
	expiries   []int // the columns that say when a key expires
	// isExport says that the columns begin with those of exportedHeader, however the file was saved since.
	isExport bool
	isCut    bool // see isCutHeader
}

func readCSV(s *source) error {
	text := bufio.NewReader(s)
	h, err := findHeader(text)
	switch {
	case err != nil:
		return err
	case h == nil && s.IsCSV && !s.AcceptPart, h != nil && h.isCut && !s.AcceptPart:
		return errCutHeader
	case h == nil:
		return nil
	}
	rows := newRowReader(h, s, text)
	whole := h.isExport || h.origin == exported // all rows so far have all their cells, as those of an export
	if h.isExport {
		s.unfinished++
	}
	for {
		row, err := rows.read()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case h.isFiller(row):
			if h.isExport && h.isRepeated(row) {
				s.unfinished++
			}
			continue
		}
		record, err := h.convert(row, s)
		if whole && !s.atLineStart {
			err = cmp.Or(h.checkUnendedRow(row), err)
		}
		whole = whole && len(row) >= len(h.names)
		record.Line, record.Leased = rows.line, h.isLeased(row)
		if h.isExport {
			s.noteMark(h.cell(row, markField))
		}
		if err := s.yield(record, err); err != nil {
			return err
		}
	}
}

// findHeader skips titles and Excel's line sep=;. It returns nil for an empty file.
func findHeader(text *bufio.Reader) (*header, error) {
	empty := true
	var above []string
	for range titleLinesMax + 1 {
		line, err := text.ReadString('\n')
		if err != nil && err != io.EOF {
			return nil, err
		}
		for _, separator := range ",;\t|" {
			if h := headerOf(line, separator); h != nil {
				return h, cmp.Or(h.check(), h.checkTitle(above))
			}
		}
		above = append(above, line)
		empty = empty && strings.TrimSpace(line) == ""
		if empty && err == io.EOF {
			return nil, nil
		}
	}
	return nil, &LineError{1, errNoHeader}
}

// headerOf returns nil if a line is no header with that separator.
func headerOf(line string, separator rune) *header {
	h := &header{separator: separator}
	h.spaced = separator != '\t' && strings.Count(line, string(separator)+" ") == strings.Count(line, string(separator))
	blanks := new(padding)
	row, err := h.newReader(&csvFilter{in: strings.NewReader(line), separator: byte(separator), padding: blanks}).Read()
	h.cells, h.aligned = row, blanks.after || (blanks.before && !h.spaced)
	if err == errTooWide {
		return nil
	}
	h.hasQuotes, h.hasMargins = strings.Contains(line, `"`), strings.Contains(line, " | ")
	for i, cell := range row {
		h.names = append(h.names, nameOf(cell))
		if isExpiryName(cell) {
			h.expiries = append(h.expiries, i)
		}
		h.origin = max(h.origin, originOf(nameOf(cell)))
	}
	if line == exportedHeader || line == shortHeader {
		h.origin = exported
	}
	h.isCut = isCutHeader(line)
	columns := columnsOf(exportedHeader)
	h.isExport = len(h.names) >= len(columns) && slices.Equal(h.names[:len(columns)], columns)
	hasValues := slices.Contains(h.names, valueField) || slices.Contains(h.names, base64Field)
	if !hasValues || !slices.Contains(h.names, keyField) {
		return nil
	}
	return h
}

// nameOf returns the column that a cell of the header names, however its words are written and joined.
func nameOf(cell string) string {
	name := strings.ToLower(input.Clean(cell))
	if rest, ok := strings.CutPrefix(name, valueField); ok && strings.Trim(rest, " _-.()") == "base64" {
		return base64Field
	}
	return name
}

func (h *header) check() error {
	for _, name := range []string{keyField, valueField, base64Field} {
		if slices.Contains(h.names[slices.Index(h.names, name)+1:], name) {
			return fmt.Errorf("the header has the column %s twice", name)
		}
	}
	return nil
}

func (h *header) newReader(text io.Reader) *csv.Reader {
	r := csv.NewReader(text)
	r.Comma, r.TrimLeadingSpace, r.FieldsPerRecord, r.ReuseRecord = h.separator, h.spaced, -1, true
	return r
}

// isFiller reports whether a row is empty, is the end mark of DOS, repeats the header, or decorates a table.
func (h *header) isFiller(row []string) bool {
	if h.aligned && h.isDecoration(row) {
		return true
	}
	if len(row) == 1 {
		return strings.Trim(row[0], " \t\x1a") == ""
	}
	return h.isRepeated(row) || !slices.ContainsFunc(row, isFilled)
}

// isRepeated reports whether a row is the header, as in files that were joined. With two columns it could be a record,
// so it needs another sign: the byte order mark of the next file, padding, or the header's own capital letters.
func (h *header) isRepeated(row []string) bool {
	isName := func(cell, name string) bool { return nameOf(cell) == name }
	return slices.EqualFunc(row, h.names, isName) && (len(row) > 2 || strings.HasPrefix(row[0], input.ByteOrderMark) ||
		h.aligned || (slices.Equal(row, h.cells) && !slices.Equal(row, h.names)))
}

// cell returns "" for a cell that a row lacks.
func (h *header) cell(row []string, name string) string {
	if i := slices.Index(h.names, name); i >= 0 && i < len(row) {
		return row[i]
	}
	return ""
}

// reachesValue reports whether a row is long enough to have a value.
func (h *header) reachesValue(row []string) bool {
	present := h.names[:min(len(row), len(h.names))]
	return slices.Contains(present, valueField) || slices.Contains(present, base64Field)
}

// isLeased reports whether a row has a lease or an expiry.
func (h *header) isLeased(row []string) bool {
	return isLease(h.cell(row, leaseField)) ||
		slices.ContainsFunc(h.expiries, func(i int) bool { return i < len(row) && expires(row[i]) })
}

func isFilled(cell string) bool { return cell != "" }

func (h *header) convert(row []string, s *source) (r Record, err error) {
	key, value, encoded := h.cell(row, keyField), h.cell(row, valueField), h.cell(row, base64Field)
	// A spreadsheet may add empty cells. In a file that none has written, a separator in a value has pushed them out.
	mayBePadded := h.separator != '|' && !h.ruled
	switch {
	case len(row) > len(h.names) && (!mayBePadded || slices.ContainsFunc(row[len(h.names):], isFilled)):
		return r, fmt.Errorf("the row has %d cells, and the header %d; put a cell with %q in quotes",
			len(row), len(h.names), h.separator)
	case h.isFramed() && len(row) >= len(h.names) && isFilled(row[len(h.names)-1]):
		return r, errPastFrame
	case !h.reachesValue(row):
		return r, fmt.Errorf("the row ends before its value; the separator is %q", h.separator)
	case !utf8.ValidString(key) || !utf8.ValidString(value):
		return r, errNotUTF8
	case value != "" && encoded != "":
		return r, errTwoValues
	}
	if key, err = s.cell(key, h.origin); err != nil {
		return r, err
	}
	if encoded != "" {
		return s.convertEncoded(key, base64Field, unprotect(encoded), h.origin)
	}
	if value, err = s.cell(value, h.origin); err != nil {
		return r, err
	}
	return s.convert(key, value, h.origin)
}
