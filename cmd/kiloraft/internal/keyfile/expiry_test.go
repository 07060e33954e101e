package keyfile

import (
	"fmt"
	"strings"
	"testing"
)

func TestAnExpiryCountsAsALease(t *testing.T) {
	check := func(name, value string, want bool) {
		for _, file := range []string{
			fmt.Sprintf(`{"key":"a",%q:%s,"value":"v","expires":null}`, name, value),
			fmt.Sprintf("key,%s,value,expiry\na,%s,v\n", name, value),
		} {
			var got []bool
			err := Read(strings.NewReader(file), Options{}, func(r Record) error {
				got = append(got, r.Leased)
				return nil
			})
			if err != nil || len(got) != 1 || got[0] != want {
				t.Errorf("%q: %v, %v; want %v", file, got, err, want)
			}
		}
	}
	for _, name := range []string{"ttl", "TTL", "pttl", "TTL (s)", "ttl_ms", "expiration", "expiration_ttl",
		"expirationTtl", "expires_at", "ExpireAt", "time_to_live"} {
		check(name, "60", true)
	}
	for _, name := range []string{"bottle", "settled", "expired_by", "live", "size"} {
		check(name, "60", false)
	}
	for _, value := range []string{"1", "0.5", "-2", `"30s"`, `"2030-01-01T00:00:00Z"`} {
		check("ttl", value, true)
	}
	for _, value := range []string{"-1", `"-1"`, "0", "0.0", `""`, "null", `"0001-01-01T00:00:00Z"`} {
		check("ttl", value, false)
	}
}
