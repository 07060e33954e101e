package keyfile

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/kiloraft/kiloraft/internal/input"
)

// expiryName matches the letters of the names that other stores give to a key's expiry: ttl and pttl (Redis),
// expiration and expiration_ttl (Workers KV), expiresAt, "TTL (s)".
var expiryName = regexp.MustCompile(`^(p?ttl|timetolive|p?expir(e|es|y|ation))` +
	`(at|in|on|after|ttl|date|time|timestamp|ts|s|secs?|seconds|ms|millis|milliseconds|unix|utc)*$`)

// isExpiryName reports whether a field or a column says when its key expires.
func isExpiryName(name string) bool {
	name = strings.ToLower(name)
	if !strings.Contains(name, "ttl") && !strings.Contains(name, "expir") && !strings.Contains(name, "live") {
		return false // most fields end here, which is much faster
	}
	isNoLetter := func(r rune) bool { return !unicode.IsLetter(r) }
	return expiryName.MatchString(strings.Join(strings.FieldsFunc(name, isNoLetter), ""))
}

// expires reports whether the text of such a field is anything but a way to say "never".
func expires(text string) bool {
	text = strings.ToLower(input.Clean(text))
	switch text {
	case "", "null", "nil", "none", "never", "false", "infinity", "-", `\n`, "0s", "0001-01-01t00:00:00z":
		return false
	}
	n, err := strconv.ParseFloat(text, 64)
	return err != nil || (n != 0 && n != -1) // Redis has -1 for a permanent key, and -2 for one that has expired
}
