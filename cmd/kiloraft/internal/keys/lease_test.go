package keys

import (
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

func FuzzParseTTL(f *testing.F) {
	for _, s := range []string{"30", "1.5h", "7d", "-1s", "9000000001", "106752d", "2562047h"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		ttl, err := parseTTL(s)
		if again, _ := parseTTL(output.DurationText(ttl)); err == nil && (ttl < 0 || ttl > client.LeaseTTLMax || again != ttl) {
			t.Fatalf("%q became %v and %v", s, ttl, again)
		}
	})
}
