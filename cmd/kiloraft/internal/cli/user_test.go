package cli

import (
	"strings"
	"testing"
	"unicode/utf8"
)

// FuzzNameAndPassword checks that what is accepted can be sent in a protobuf string, and has no part of a line end.
func FuzzNameAndPassword(f *testing.F) {
	for _, text := range []string{"alice", "\ufeff'a b'\r\n", "a\nb", "\xff", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if name, err := ParseName("USER", text); err == nil && (name == "" || !utf8.ValidString(name) || strings.Contains(name, "\r")) {
			t.Errorf("%q is the name %q", text, name)
		}
		if password, err := CheckPassword(text); err == nil && (password == "" || !utf8.ValidString(password) || strings.ContainsAny(password, "\r\n")) {
			t.Errorf("%q is the password %q", text, password)
		}
	})
}
