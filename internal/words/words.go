package words

import (
	"fmt"
	"strings"
	"time"
)

type integer interface {
	~int | ~int64 | ~uint32 | ~uint64
}

// Count formats a quantity with commas: 1,234,567. n must not be negative.
func Count[N integer](n N) string {
	s := fmt.Sprintf("%d", n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Plural returns "1 key" or "2,000 keys".
func Plural[N integer](n N, noun string) string { return Count(n) + " " + inflect(n, noun) }

// PlainPlural is Plural without commas: "2000 keys".
func PlainPlural[N integer](n N, noun string) string {
	return fmt.Sprintf("%d %s", n, inflect(n, noun))
}

// IDs returns "node 3" or "nodes 2, 3".
func IDs[T any](noun string, ids []T) string { return inflect(len(ids), noun) + " " + List(ids) }

func inflect[N integer](n N, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}

// List returns "a, b, c".
func List[T any](elements []T) string {
	texts := make([]string, len(elements))
	for i, e := range elements {
		texts[i] = fmt.Sprint(e)
	}
	return strings.Join(texts, ", ")
}

// Size formats a number of bytes: 1.5 GiB.
func Size(n uint64) string {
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

// Duration formats d without units of zero at the end: 1m30s, 2h. Records of settings have this form.
func Duration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// Elapsed formats the time since something happened, in its two largest units: 3d 4h.
func Elapsed(seconds float64) string {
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

// Join lists items, with a conjunction before the last one.
func Join(items []string, conjunction string) string {
	last := len(items) - 1
	if last < 1 {
		return strings.Join(items, "")
	}
	return strings.Join(items[:last], ", ") + " " + conjunction + " " + items[last]
}
