package output

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/rivo/uniseg"
	"golang.org/x/term"
)

// TerminalWidth returns the columns of the terminal that w is, or 0 if it is none. Files and pipes
// get whole lines, so that grep finds them.
func TerminalWidth(w io.Writer) int {
	f, ok := w.(*os.File)
	if !ok {
		return 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}

var colorCode = regexp.MustCompile("\x1b\\[[0-9;]*m")

// columns returns the columns that a text takes on a terminal.
func columns(text string) int { return uniseg.StringWidth(colorCode.ReplaceAllString(text, "")) }

// Fold breaks the lines of text that are longer than width between words. What follows a break is
// indented by so many spaces, or like the line. A width of 0 is unlimited.
func Fold(text string, width, indent int) string {
	if width <= 0 {
		return text
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if columns(line) <= width {
			continue
		}
		margin := len(line) - len(strings.TrimLeft(line, " "))
		margin = min(max(margin, indent), width/2)
		var folded []string
		current := ""
		for n, word := range strings.Split(line, " ") {
			if strings.TrimSpace(current) != "" && columns(current+" "+word) > width {
				folded, current = append(folded, current), strings.Repeat(" ", margin)+word
			} else if n == 0 {
				current = word
			} else {
				current += " " + word
			}
		}
		lines[i] = strings.Join(append(folded, current), "\n")
	}
	return strings.Join(lines, "\n")
}

// columnGap is the space between two columns of a table.
const columnGap = 2

// fitRows breaks cells of a table between words until the table fits into a width, the widest column
// first. A row becomes several then.
func fitRows(rows [][]string, width int) [][]string {
	widths, longestWords := make([]int, len(rows[0])), make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], columns(cell))
			for word := range strings.FieldsSeq(cell) {
				longestWords[i] = max(longestWords[i], columns(word))
			}
		}
	}
	sum := columnGap * (len(widths) - 1)
	for _, w := range widths {
		sum += w
	}
	for ; sum > width; sum-- {
		widest := -1
		for i, w := range widths {
			if w > longestWords[i] && (widest < 0 || w > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			break
		}
		widths[widest]--
	}
	var fitted [][]string
	for _, row := range rows {
		lines := [][]string{make([]string, len(row))}
		for i, cell := range row {
			parts := []string{cell}
			if columns(cell) > widths[i] {
				parts = strings.Split(Wrap(cell, widths[i]), "\n")
			}
			for len(lines) < len(parts) {
				lines = append(lines, make([]string, len(row)))
			}
			for k, part := range parts {
				lines[k][i] = part
			}
		}
		fitted = slices.Concat(fitted, lines)
	}
	return fitted
}

// Wrap breaks the lines of text that are longer than width between words. Indented lines stay as they
// are.
func Wrap(text string, width int) string {
	var lines []string
	for paragraph := range strings.SplitSeq(text, "\n") {
		if strings.HasPrefix(paragraph, "  ") {
			lines = append(lines, paragraph)
			continue
		}
		line := ""
		for _, word := range strings.Fields(paragraph) {
			if line != "" && utf8.RuneCountInString(line+" "+word) > width {
				lines, line = append(lines, line), ""
			}
			line = strings.TrimPrefix(line+" "+word, " ")
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

// MessageIndent is the column at which messages of status and doctor begin.
const MessageIndent = 10
