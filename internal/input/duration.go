package input

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/internal/words"
)

const day = 24 * time.Hour

var errDuration = errors.New("must be a duration, like 90d, 12h, 30m or 10s")

// durationTerm matches a number and its unit at the start of a text.
var durationTerm = regexp.MustCompile(`^\+?([0-9.]+)[\s\pZ]*(\pL*)[\s\pZ]*`)

// ParseDuration reads what time.ParseDuration reads, and also days and weeks, units as words or in upper
// case, and blanks: 1d12h, 2m 10s, 5 min. It refuses a number other than 0 without a unit, and M, which
// may be a month.
func ParseDuration(text string) (time.Duration, error) {
	text = Clean(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	var sum time.Duration
	for {
		term := durationTerm.FindStringSubmatch(text)
		if term == nil {
			return 0, errDuration
		}
		unit, count := durationUnit(term[2])
		d, err := time.ParseDuration(term[1] + unit)
		if err != nil || d > (math.MaxInt64-sum)/count {
			return 0, errDuration
		}
		sum += d * count
		if text = text[len(term[0]):]; text == "" {
			return sum, nil
		}
	}
}

// durationUnit returns a unit as a count of one that time.ParseDuration may know.
func durationUnit(name string) (unit string, count time.Duration) {
	if name == "M" {
		return name, 1
	}
	switch name = strings.ToLower(name); name {
	case "w", "week", "weeks":
		return "h", 7 * 24
	case "d", "day", "days":
		return "h", 24
	case "hr", "hrs", "hour", "hours":
		return "h", 1
	case "min", "mins", "minute", "minutes":
		return "m", 1
	case "sec", "secs", "second", "seconds":
		return "s", 1
	case "msec", "millisecond", "milliseconds":
		return "ms", 1
	}
	return name, 1
}

// FormatDuration returns whole days as days, and leaves out units of zero at the end. Records of settings
// have this form, and nodes of all releases read it.
func FormatDuration(d time.Duration) string {
	if d >= day && d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10) + "d"
	}
	return words.Duration(d)
}
