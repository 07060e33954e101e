package lint

import (
	"strings"
	"testing"
)

func TestFuzzed(t *testing.T) {
	var got []string
	for _, f := range FuzzTests(loadTestModule(t)) {
		got = append(got, f.String())
	}
	if len(got) != 1 || !strings.Contains(got[0], "shard/decode.go:4: no fuzz test of this package calls decodeSecond") {
		t.Errorf("found %q", got)
	}
}
