package output

import (
	"io"
	"strconv"
	"strings"

	"github.com/rivo/uniseg"
)

// ConvertAll returns the records of a list from the server. The result is never nil: in JSON
// an empty list is [], not null.
func ConvertAll[P, R any](list []P, convert func(P) R) []R {
	records := make([]R, 0, len(list))
	for _, item := range list {
		records = append(records, convert(item))
	}
	return records
}

// WriteTable writes rows in columns, below headings. The columns of a terminal count: a Chinese
// character takes two of them.
func WriteTable(w io.Writer, headings []string, rows [][]string) error {
	rows = append([][]string{headings}, rows...)
	if width := TerminalWidth(w); width > 0 {
		rows = fitRows(rows, width)
	}
	widths := map[int]int{} // by column
	for _, row := range rows {
		for i, cell := range row {
			if i < len(row)-1 { // the last cell may be longer than its column
				widths[i] = max(widths[i], uniseg.StringWidth(cell))
			}
		}
	}
	var b strings.Builder
	for _, row := range rows {
		for i, cell := range row {
			b.WriteString(cell)
			if i < len(row)-1 {
				b.WriteString(strings.Repeat(" ", widths[i]+columnGap-uniseg.StringWidth(cell)))
			}
		}
		b.WriteString("\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// Decimal formats a number that operators copy, like an ID or a revision, without commas.
func Decimal(n uint64) string { return strconv.FormatUint(n, 10) }

// YesNo formats a boolean for a table.
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// TableWidth returns the terminal columns that WriteTable needs for rows of equal length.
func TableWidth(rows [][]string) int {
	total := -columnGap
	for i := range rows[0] {
		widest := 0
		for _, row := range rows {
			widest = max(widest, columns(row[i]))
		}
		total += widest + columnGap
	}
	return total
}
