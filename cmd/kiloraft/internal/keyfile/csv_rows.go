package keyfile

// In CSV, quotes enclose a cell. Databases and scripts write tabs, bars and tables without that rule, and their values
// are often JSON. So in such a file the first row with a quote decides, unless Options.Quotes or a quoted header has:
//
//	{"rate": 5}   a quote within a cell: all quotes are data
//	"a""b"        a cell that needs its quotes: they enclose cells
//	"dark"        both readings are likely: an error

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
)

var errMaybeQuoted = errors.New("a key or value is in quotes; pass --quotes none to keep them, or --quotes csv to " +
	"remove them")

// rowReader divides the text below a header into rows, and these into cells.
type rowReader struct {
	*header
	source *source
	text   *bufio.Reader
	line   int // on which the last row begins

	quotes    string // CSV, None, or "" while that is not certain
	hasQuoted bool   // a row was read by the rules of CSV
	begun     bool   // a row was read
	grid      *grid  // nil: the rule does not show the columns

	// For a row with quotes, which may have several lines:
	rest   *bufio.Reader // its first line, and then text
	filter *csvFilter
	quoted *csv.Reader
}

func newRowReader(h *header, s *source, text *bufio.Reader) *rowReader {
	r := &rowReader{header: h, source: s, text: text, quotes: s.Quotes, rest: bufio.NewReader(nil)}
	if r.quotes == "" && h.hasQuotes {
		r.quotes = CSV
	}
	r.filter = &csvFilter{in: r.rest, separator: byte(h.separator)}
	r.quoted = h.newReader(r.filter)
	return r
}

// read returns the next row that is not the header's rule, or io.EOF. The row is valid until the next call.
func (r *rowReader) read() ([]string, error) {
	for {
		whole, err := r.text.ReadString('\n')
		if err != nil && (err != io.EOF || whole == "") {
			return nil, err
		}
		r.line = r.source.line
		line := strings.TrimSuffix(strings.TrimSuffix(whole, "\n"), "\r")
		if line == "" {
			continue
		}
		first := !r.begun && r.origin != exported
		r.begun = true
		if g := r.gridOf(line); g != nil && (first || r.ruled) { // each of several joined tables has its own
			r.aligned, r.ruled = true, true
			if r.source.Quotes != CSV {
				r.grid = g
			}
			continue
		}
		row, err := r.cellsOf(line, whole)
		if err != nil {
			return nil, &LineError{r.line, err}
		}
		if !first || !r.isRule(row) {
			return row, nil
		}
		r.aligned, r.ruled = true, true
	}
}

// cellsOf returns the row that begins with a line. whole is that line with its end.
func (r *rowReader) cellsOf(line, whole string) ([]string, error) {
	hasQuote := r.quotes != None && strings.Contains(line, `"`)
	if hasQuote && !r.mayLackQuotes() && r.grid == nil {
		return r.readQuoted(whole, nil)
	}
	separator := string(r.separator)
	cells := strings.SplitN(line, separator, min(strings.Count(line, separator), cellsMax)+1) // a cell costs memory
	if r.grid != nil && len(cells) <= cellsMax {
		return r.grid.row(cells)
	}
	r.trim(cells)
	if hasQuote {
		beginsWithQuote := func(cell string) bool { return strings.HasPrefix(cell, `"`) }
		if r.hasQuoted || slices.ContainsFunc(cells, beginsWithQuote) {
			return r.readQuoted(whole, cells)
		}
		r.quotes = None
	}
	if len(cells) > cellsMax {
		return nil, errTooWide
	}
	return cells, nil
}

// trim removes the blanks that are no part of the cells.
func (h *header) trim(cells []string) {
	for i := range cells {
		if h.aligned {
			cells[i] = strings.Trim(cells[i], " ")
		}
		if h.spaced {
			cells[i] = strings.TrimLeftFunc(cells[i], unicode.IsSpace)
		}
	}
}

// mayLackQuotes reports whether the file may come from a program that never encloses a cell in quotes.
func (r *rowReader) mayLackQuotes() bool {
	return r.quotes != CSV && (r.separator == '\t' || r.separator == '|' || r.ruled)
}

// readQuoted reads a row by the rules of CSV. literal is the other reading of its first line.
func (r *rowReader) readQuoted(first string, literal []string) ([]string, error) {
	r.rest.Reset(io.MultiReader(strings.NewReader(first), r.text))
	if r.aligned && r.filter.padding == nil {
		r.filter.padding = new(padding)
	}
	row, err := r.quoted.Read()
	if malformed, ok := errors.AsType[*csv.ParseError](err); ok {
		err = fmt.Errorf(`%w; a cell with " stands in quotes, and has "" in its place`, malformed.Err)
		if r.mayLackQuotes() {
			err = fmt.Errorf("%w; if all quotes are part of the data, pass --quotes none", err)
		}
	}
	if err != nil {
		return nil, err
	}
	r.hasQuoted = true
	if r.quotes != CSV && slices.ContainsFunc(row, needsCSV) {
		r.quotes = CSV
	}
	for _, name := range []string{keyField, valueField} {
		cell := r.cell(row, name)
		if r.mayLackQuotes() && !r.needsQuotes(cell) && slices.Contains(literal, `"`+cell+`"`) {
			return nil, errMaybeQuoted
		}
	}
	return row, nil
}

// needsCSV reports whether a cell cannot have been a string of JSON, as "a,b" may have been.
func needsCSV(cell string) bool { return strings.ContainsAny(cell, "\"\t\n") }

// needsQuotes reports whether a writer of CSV has a reason to enclose a cell. Excel encloses one with a comma or a
// semicolon even between tabs.
func (h *header) needsQuotes(cell string) bool {
	return strings.ContainsAny(cell, "\"\r\n"+string(h.separator)) || strings.TrimSpace(cell) != cell ||
		(h.separator == '\t' && strings.ContainsAny(cell, ",;"))
}
