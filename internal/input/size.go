package input

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

var errSize = errors.New("must be a size, like 512MiB or 2GiB")

// ParseSize returns a number of bytes, rounded to a whole one. The number may have a fraction or an exponent,
// and a blank may follow it. A unit means what it means in the tool that writes it so:
//
//	KiB MiB GiB TiB PiB, Ki Mi Gi Ti Pi   powers of 1024, in any case (IEC, Kubernetes)
//	k m g t p, kb mb gb tb pb, K          powers of 1024 (Docker)
//	kB KB MB GB TB PB, M G T P            powers of 1000 (SI, Kubernetes)
//	B, b or none                          bytes
//
// Docker and systemd read 2G as 2GiB, and Kubernetes as 2GB. The smaller one fits into either limit.
func ParseSize(text string) (int64, error) {
	text = Digits(text)
	number := strings.TrimRightFunc(text, unicode.IsLetter)
	factor, known := sizeFactor(text[len(number):])
	number = strings.TrimRightFunc(number, isBlank)
	if !known || !decimalText.MatchString(number) {
		return 0, errSize
	}
	if n, err := strconv.ParseInt(number, 10, 64); err == nil && n >= 0 && n <= math.MaxInt64/factor {
		return n * factor, nil // a float64 is exact only up to 2^53
	}
	f, err := strconv.ParseFloat(number, 64)
	size := f * float64(factor)
	// Less than a byte lacks its unit. Rounded to 0 it would turn a setting off.
	if err != nil || size != 0 && size < 1 || size >= math.MaxInt64 {
		return 0, errSize
	}
	return int64(math.Round(size)), nil
}

// sizeFactor returns the bytes of a unit.
func sizeFactor(unit string) (factor int64, known bool) {
	lower := strings.ToLower(unit)
	if lower == "" || lower == "b" {
		return 1, true
	}
	power := strings.IndexByte("kmgtp", lower[0]) + 1
	suffix := strings.TrimSuffix(lower[1:], "b")
	switch {
	case power == 0 || suffix != "" && suffix != "i":
		return 0, false
	case suffix == "i" || unit == lower || unit == "K":
		return 1 << (10 * power), true
	}
	return int64(math.Pow10(3 * power)), true
}

// FormatSize returns a number of bytes in the largest unit that leaves a whole number. Records of settings
// have this form, and nodes of all releases read it.
func FormatSize(n int64) string {
	for i, unit := range []string{"TiB", "GiB", "MiB", "KiB"} {
		if factor := int64(1) << (40 - 10*i); n != 0 && n%factor == 0 {
			return strconv.FormatInt(n/factor, 10) + unit
		}
	}
	return strconv.FormatInt(n, 10)
}

// ParseRate returns a number of bytes per second: a size, which "/s" may follow. It refuses what reads as bits, like 100Mb/s.
func ParseRate(text string) (int64, error) {
	size := TrimPerSecond(text)
	n, err := ParseSize(size)
	if err != nil || bitUnit.MatchString(size) {
		return 0, errors.New("must be bytes per second, like 50MiB or 50MiB/s")
	}
	return n, nil
}

var (
	decimalText = regexp.MustCompile(`^` + decimalPattern + `$`)
	perSecond   = regexp.MustCompile(`(?i)\s*/\s*(s|sec|second)$`)
	bitUnit     = regexp.MustCompile(`[KMGT]i?b$`)
)
