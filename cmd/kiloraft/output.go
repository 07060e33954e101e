package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/rivo/uniseg"

	"github.com/kiloraft/kiloraft/internal/bench"
)

// print writes the output of a command: record as a JSON document with -o json, else what
// writeText writes.
func (a *app) print(record any, writeText func(w io.Writer) error) error {
	if a.global.output == "json" {
		e := json.NewEncoder(a.stdout)
		e.SetIndent("", "  ")
		e.SetEscapeHTML(false)
		return e.Encode(record)
	}
	return writeText(a.stdout)
}

// printLine is print for commands whose text is one line.
func (a *app) printLine(record any, format string, args ...any) error {
	return a.print(record, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, format+"\n", args...)
		return err
	})
}

// convertAll returns the records of a list from the server. The result is never nil: in JSON
// an empty list is [], not null.
func convertAll[P, R any](list []P, convert func(P) R) []R {
	records := make([]R, 0, len(list))
	for _, item := range list {
		records = append(records, convert(item))
	}
	return records
}

// writeTable writes rows in columns, below headings. The columns of a terminal count: a Chinese
// character takes two of them.
func writeTable(w io.Writer, headings []string, rows [][]string) error {
	rows = append([][]string{headings}, rows...)
	if width := terminalWidth(w); width > 0 {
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

// truncate shortens s to at most widthMax columns of a terminal.
func truncate(s string, widthMax int) string {
	if uniseg.StringWidth(s) <= widthMax {
		return s
	}
	start, rest, state := 0, s, -1
	for width := 0; ; {
		character, next, columns, newState := uniseg.FirstGraphemeClusterInString(rest, state)
		if width += columns; width > widthMax-1 {
			return s[:start] + "…"
		}
		start, rest, state = start+len(character), next, newState
	}
}

// commas formats a quantity with commas: 1,234,567.
func commas(n uint64) string { return bench.Count(n) }

// decimal formats a number that operators copy, like an ID or a revision, without commas.
func decimal(n uint64) string { return strconv.FormatUint(n, 10) }

// plural returns "1 key", "2 keys".
func plural(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return commas(n) + " " + noun + "s"
}

// bytesText formats a number of bytes: 1.5 GiB.
func bytesText(n uint64) string {
	const units = "KMGTPE"
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	v, unit := float64(n)/1024, 0
	for v >= 1023.95 && unit < len(units)-1 {
		v, unit = v/1024, unit+1
	}
	if v >= 99.95 {
		return fmt.Sprintf("%.0f %ciB", v, units[unit])
	}
	return fmt.Sprintf("%.1f %ciB", v, units[unit])
}

// elapsedText formats the time since something happened, in its two largest units: 3d 4h.
func elapsedText(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second)).Round(time.Second)
	days, hours, minutes := d/(24*time.Hour), d/time.Hour%24, d/time.Minute%60
	switch {
	case days > 0:
		return fmt.Sprintf("%dd %dh", days, hours)
	case hours > 0:
		return fmt.Sprintf("%dh %dm", hours, minutes)
	case minutes > 0:
		return fmt.Sprintf("%dm %ds", minutes, d/time.Second%60)
	}
	return fmt.Sprintf("%ds", d/time.Second)
}

// durationText formats d as flags take it, without trailing zero units: 1m30s, 2h.
func durationText(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// emphasis colours a word green or red if w takes colours. The word alone carries the meaning.
func (a *app) emphasis(w io.Writer, good bool, word string) string {
	if !a.usesColor(w) {
		return word
	}
	if good {
		return "\x1b[32m" + word + "\x1b[0m"
	}
	return "\x1b[1;31m" + word + "\x1b[0m"
}
