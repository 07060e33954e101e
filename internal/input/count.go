package input

import (
	"errors"
	"math/big"
	"regexp"
	"strings"
)

// decimalPattern is a number after Digits. A leading zero does not make it octal.
const decimalPattern = `[+-]?(?:\d{1,30}(?:\.\d{0,30})?|\.\d{1,30})(?:[eE][+-]?\d{1,2})?`

var (
	// numberText matches a number and its suffix. A small m is missing, because Kubernetes reads it as a thousandth.
	numberText = regexp.MustCompile(`^(` + decimalPattern + `) ?([kKMG]?)$`)
	// groupedByPoint matches what is a thousand times as much in many languages: 5.000.
	groupedByPoint = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}\.000$`)

	errWhole = errors.New("must be a whole number, like 5000, 50k or 2M")
)

// exactNumber returns the value of a text, or nil if that is no number.
func exactNumber(text string) *big.Rat {
	m := numberText.FindStringSubmatch(Digits(text))
	if m == nil || groupedByPoint.MatchString(m[0]) {
		return nil
	}
	n, _ := new(big.Rat).SetString(m[1]) // the pattern admits decimal numbers only
	return n.Mul(n, big.NewRat(map[string]int64{"": 1, "k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9}[m[2]], 1))
}

// ParseInteger returns a whole number of any sign and size: 1000000, 1,000,000, 1_000_000, 1e6, 1000k or 1M.
func ParseInteger(text string) (*big.Int, error) {
	if n := exactNumber(text); n != nil && n.IsInt() {
		return n.Num(), nil
	}
	return nil, errWhole
}

// ParseCount is ParseInteger for a number that is not negative, and fits an int64.
func ParseCount(text string) (int64, error) {
	n, err := ParseInteger(text)
	if err != nil || n.Sign() < 0 || !n.IsInt64() {
		return 0, errWhole
	}
	return n.Int64(), nil
}

// ParseNumber is ParseInteger for a number that may have a fraction.
func ParseNumber(text string) (float64, error) {
	n := exactNumber(text)
	if n == nil {
		return 0, errors.New("must be a number, like 0.5, 5000 or 50k")
	}
	f, _ := n.Float64()
	return f, nil
}

// TrimPerSecond returns a rate without its "/s", if it has one.
func TrimPerSecond(text string) string { return perSecond.ReplaceAllString(Clean(text), "") }

// TrimPercent returns a percentage without its "%", if it has one.
func TrimPercent(text string) string { return strings.TrimSuffix(Clean(text), "%") }

// ParseRequestRate returns a number of requests per second: a count, which "/s" may follow.
func ParseRequestRate(text string) (int64, error) {
	n, err := ParseCount(TrimPerSecond(text))
	if err != nil {
		return 0, errors.New("must be a whole number of requests per second, like 500, 500/s or 10k")
	}
	return n, nil
}
