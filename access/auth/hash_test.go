package auth

import (
	"strings"
	"testing"
)

func TestSuppliedHashesAreChecked(t *testing.T) {
	hash := "$2a$04$" + strings.Repeat("a", 53)
	withCost := func(cost string) string { return strings.Replace(hash, "$04$", "$"+cost+"$", 1) }
	for hash, want := range map[string]error{
		hash: nil, withCost("14"): nil, strings.Replace(hash, "$2a$", "$2y$", 1): nil, withCost("15"): errCostTooHigh, withCost("31"): errCostTooHigh,
		withCost("99"): errNotBcrypt, "": errNotBcrypt, "secret": errNotBcrypt, hash + "x": errNotBcrypt, hash[:59] + "!": errNotBcrypt,
	} {
		if err := CheckHash([]byte(hash)); err != want {
			t.Errorf("%q: %v, want %v", hash, err, want)
		}
	}
}
