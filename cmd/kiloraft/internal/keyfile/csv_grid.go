package keyfile

// In a table of psql or mysql, the rule has a + wherever the rows have a bar between two cells:
//
//	  key   |  value   | comment
//	--------+----------+---------
//	 images | png|jpeg |
//	 theme  | "dark"   |
//
// Nothing is quoted or escaped. So every quote is data, and so is a bar in any other place.

import (
	"errors"
	"regexp"
	"strings"

	"github.com/rivo/uniseg"
)

const exportAsCSV = "export the data as CSV, for example with psql --csv"

var (
	gridRule = regexp.MustCompile(`^ *[|+]?[-=]+(\+[-=]+)+[|+]? *$`)
	// rightAligned matches what a table puts at the right edge of its column.
	rightAligned = regexp.MustCompile(`^([-+$]*[\d.,]+([eE][-+]?\d+)?|NULL|NaN)$`)

	errOffGrid   = errors.New("the bars of this row are not below the + signs of the rule; " + exportAsCSV)
	errContinued = errors.New("a cell continues on the next line; " + exportAsCSV)
	errBlanks    = errors.New("a key or value has spaces around it that are not the table's padding; " + exportAsCSV)
)

// grid is the columns of such a table. Positions and widths are those on a terminal, where 日 takes two.
type grid struct {
	*header
	start, end int   // of the rule
	bars       []int // the positions of its + signs, and of its frame
	indent     int   // of the first row without a frame; 0: none was read
}

// gridOf returns nil unless a line is a rule that shows the columns of the header.
func (h *header) gridOf(line string) *grid {
	if h.separator != '|' || !gridRule.MatchString(line) {
		return nil
	}
	left, right := blanksAround(line)
	g := &grid{header: h, start: left, end: len(line) - right}
	for i := 0; i < len(line) && len(g.bars) < len(h.names); i++ {
		if line[i] == '+' || line[i] == '|' {
			g.bars = append(g.bars, i)
		}
	}
	if len(g.bars) != len(h.names)-1 {
		return nil
	}
	return g
}

func blanksAround(text string) (left, right int) {
	return len(text) - len(strings.TrimLeft(text, " ")), len(text) - len(strings.TrimRight(text, " "))
}

// row returns the cells of a line that was split at every bar.
func (g *grid) row(pieces []string) ([]string, error) {
	padded := pieces
	if len(pieces) > len(g.names) {
		padded = g.cut(pieces)
	}
	row := make([]string, len(padded))
	for i, cell := range padded {
		row[i] = strings.Trim(cell, " ")
	}
	if err := g.check(padded, row); err != nil && !g.isFiller(row) {
		return nil, err
	}
	return row, nil
}

// check fails unless the trimmed cells of row are the data that the table shows.
func (g *grid) check(padded, row []string) error {
	if len(row) != len(g.names) {
		return errOffGrid
	}
	for i, name := range g.names {
		if !g.hasMargins || row[i] == "" || (name != keyField && name != valueField) {
			continue
		}
		if err := g.checkPadding(padded, i); err != nil {
			return err
		}
	}
	return nil
}

// cut joins the pieces between which the rule has no +. If a + has no bar below it, there are too few cells.
func (g *grid) cut(pieces []string) (cells []string) {
	first, position := 0, 0
	for i, piece := range pieces[:len(pieces)-1] {
		position += uniseg.StringWidth(piece)
		if len(cells) < len(g.bars) && position == g.bars[len(cells)] {
			cells, first = append(cells, strings.Join(pieces[first:i+1], "|")), i+1
		}
		position++
	}
	return append(cells, strings.Join(pieces[first:], "|"))
}

// checkPadding fails if cell i would lose more than its padding. A cell has a margin of one blank on each side. Text
// begins at the left margin, and a number ends at the right one. psql does not pad its last column, and puts a + or
// a point into the right margin of a cell that continues. Some programs center the cells of a table with a frame.
func (g *grid) checkPadding(padded []string, i int) error {
	text, margin := strings.Trim(padded[i], " "), 1
	left, right := blanksAround(padded[i])
	if i == len(padded)-1 {
		unpadded := g.end - uniseg.StringWidth(strings.Join(padded, "|"))
		if right > 0 && unpadded > margin {
			return errBlanks
		}
		right += unpadded
	}
	switch {
	case right == 0 && (strings.HasSuffix(text, "+") || strings.HasSuffix(text, ".")):
		return errContinued
	case left != margin && right <= margin && rightAligned.MatchString(text):
		return nil
	case g.isFramed() && max(left-right, right-left) <= 1:
		return nil
	case i == 0: // some programs have a margin of two here, so the first row tells
		if g.indent == 0 {
			g.indent = min(left, g.start+2)
		}
		if left != g.indent {
			return errBlanks
		}
	case left > margin:
		return errBlanks
	}
	return nil
}
