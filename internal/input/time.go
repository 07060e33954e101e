package input

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var errTime = errors.New(`must be a time, like 2026-03-01T14:05:00Z, "2026-03-01 15:05 +01:00" or "10m ago"`)

var (
	// unixTime matches seconds since 1970. Milliseconds have too many digits, and would be thousands of years away.
	unixTime = regexp.MustCompile(`^@(\d{1,10})(?:[.,](\d{1,9}))?$`)
	// timeParts divides a time into all up to the end of its clock, a year, a zone, and a year.
	timeParts = regexp.MustCompile(`^(.*?\d:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[AP]M)?)( \d{4})? ?(.*?)( \d{4})?$`)
	// zoneOffset matches +01:00, +0100, +01 and UTC+1. The name of the zone may follow.
	zoneOffset = regexp.MustCompile(`^(?:UTC|GMT)? ?([+-])(\d\d?)(?::?([0-5]\d))?(?: [A-Z]+| [+-]\d+| \(.*\))?$`)
)

// dateLayouts have CLOCK in place of the time of day. Those with words are what date(1) prints in English locales.
var (
	dateLayouts = []string{"2006-1-2TCLOCK", "2006-1-2 CLOCK", "2006/1/2 CLOCK",
		"Mon Jan 2 CLOCK 2006", "Mon 2 Jan CLOCK 2006", "Mon 2 Jan 2006 CLOCK", "Mon, 2 Jan 2006 CLOCK", "Mon Jan 2 2006 CLOCK",
		"Jan 2 CLOCK 2006", "2 Jan 2006 CLOCK", "Jan 2, 2006 CLOCK", "Jan 2, 2006, CLOCK"}
	clockLayouts = []string{"15:04:05", "15:04", "3:04:05 PM", "3:04 PM", "3:04:05PM", "3:04PM"}
)

// ParseTime reads an instant:
//
//	2026-03-01T14:05:00.25Z, 2026-03-01 15:05 +01:00, 2026-03-01 14:05:00 UTC
//	Sun Mar  1 15:05:00 CET 2026, Sun, 01 Mar 2026 14:05:00 +0000
//	@1772373900
//	10m ago, -10m
//
// It refuses a time without a zone, and offers its readings. Names like CST stand for several zones, so only UTC, GMT and
// those of now's location are known.
func ParseTime(text string, now time.Time) (time.Time, error) {
	text = strings.Join(strings.FieldsFunc(strings.ReplaceAll(Clean(text), "\u2212", "-"), isBlank), " ")
	if distance, ok := cutAgo(text); ok {
		d, err := ParseDuration(distance)
		if err != nil || d < 0 {
			return time.Time{}, errTime
		}
		return now.Add(-d), nil
	}
	if m := unixTime.FindStringSubmatch(text); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64) // the pattern admits numbers only
		nanoseconds, _ := strconv.ParseInt((m[2] + "000000000")[:9], 10, 64)
		return time.Unix(seconds, nanoseconds), nil
	}
	if unixTime.MatchString("@" + text) { // it may as well be a revision
		return time.Time{}, fmt.Errorf("must be a time; seconds since 1970 are written @%s", text)
	}
	if m := timeParts.FindStringSubmatch(strings.ToUpper(text)); m != nil {
		local, zone := m[1]+m[2]+m[4], m[3]
		if layout, ok := findLayout(local); ok {
			return instantIn(layout, local, zone, now.Location())
		}
	}
	return time.Time{}, errTime
}

// cutAgo returns the duration in "10m ago" or "-10m".
func cutAgo(text string) (distance string, found bool) {
	if n := len(text) - len(" ago"); n > 0 && strings.EqualFold(text[n:], " ago") {
		return text[:n], true
	}
	return strings.CutPrefix(text, "-")
}

// findLayout returns the layout of a date and time without a zone.
func findLayout(local string) (string, bool) {
	for _, date := range dateLayouts {
		for _, clock := range clockLayouts {
			layout := strings.Replace(date, "CLOCK", clock, 1)
			if _, err := time.Parse(layout, local); err == nil {
				return layout, true
			}
		}
	}
	return "", false
}

// instantIn returns what local, which has the layout, means in the zone that was typed after it.
func instantIn(layout, local, zone string, here *time.Location) (time.Time, error) {
	in := func(l *time.Location) time.Time {
		t, _ := time.ParseInLocation(layout, local, l) // findLayout has parsed it
		return t
	}
	if zone == "Z" || zone == "UTC" || zone == "GMT" {
		return in(time.UTC), nil
	}
	if m := zoneOffset.FindStringSubmatch(zone); m != nil {
		offset, _ := time.ParseDuration(m[1] + m[2] + "h0" + m[3] + "m") // the pattern admits numbers only
		if offset.Abs() > 14*time.Hour {
			return time.Time{}, errors.New("must have an offset from -14:00 to +14:00")
		}
		return in(time.FixedZone("", int(offset.Seconds()))), nil
	}
	if zone == "" {
		return time.Time{}, fmt.Errorf("must have a zone: %s", readings(in(time.UTC), in(here)))
	}
	// For a name that the location lacks, package time makes up a zone with the offset 0.
	if t, err := time.ParseInLocation(layout+" MST", local+" "+zone, here); err == nil && t.Location() == here {
		return t, nil
	}
	return time.Time{}, fmt.Errorf("must have an offset in place of %q, which is not the zone of this machine: %s", zone, readings(in(time.UTC), in(here)))
}

// readings offers a time as UTC and as local time, in a form that needs no quotes.
func readings(utc, local time.Time) string {
	asUTC := utc.Format(time.RFC3339Nano)
	if local.Equal(utc) {
		return fmt.Sprintf("write %s for UTC, which this machine uses, or your offset, as in %s+01:00", asUTC, strings.TrimSuffix(asUTC, "Z"))
	}
	return fmt.Sprintf("write %s for UTC, or %s for the zone of this machine", asUTC, local.Format(time.RFC3339Nano))
}
