package input

import (
	"errors"
	"math/big"
	"regexp"
	"strings"
)

// countText matches a number and its suffix. A small m is missing, because Kubernetes reads it as a thousandth.
var countText = regexp.MustCompile(`^(\d{1,30}(?:\.\d{1,30})?(?:[eE]\d{1,2})?) ?([kKMG]?)$`)

// ParseCount returns a whole number that is not negative: 1000000, 1,000,000, 1_000_000, 1e6, 1000k or 1M.
func ParseCount(text string) (int64, error) {
	if m := countText.FindStringSubmatch(strings.ReplaceAll(Digits(text), "_", "")); m != nil {
		n, _ := new(big.Rat).SetString(m[1])
		n.Mul(n, big.NewRat(map[string]int64{"": 1, "k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9}[m[2]], 1))
		if n.IsInt() && n.Num().IsInt64() {
			return n.Num().Int64(), nil
		}
	}
	return 0, errors.New("must be a whole number, like 5000, 50k or 2M")
}

// ParseRequestRate returns a number of requests per second: a count, which "/s" may follow.
func ParseRequestRate(text string) (int64, error) {
	n, err := ParseCount(perSecond.ReplaceAllString(Clean(text), ""))
	if err != nil {
		return 0, errors.New("must be a whole number of requests per second, like 500, 500/s or 10k")
	}
	return n, nil
}
