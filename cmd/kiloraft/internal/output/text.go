package output

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/bench"
	"github.com/kiloraft/kiloraft/internal/words"
)

// JoinChoices lists words: "list, show or cancel".
func JoinChoices(choices []string) string { return words.Join(choices, "or") }

// Commas formats a quantity with commas: 1,234,567.
func Commas(n uint64) string { return bench.Count(n) }

// Decimal formats a number that operators copy, like an ID or a revision, without commas.
func Decimal(n uint64) string { return strconv.FormatUint(n, 10) }

// Plural returns "1 key", "2 keys".
func Plural(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return Commas(n) + " " + noun + "s"
}

// BytesText formats a number of bytes: 1.5 GiB.
func BytesText(n uint64) string {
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

// DurationText formats d as flags take it, without trailing zero units: 1m30s, 2h.
func DurationText(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// YesNo formats a boolean for a table.
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
