package keys

import (
	"strings"
	"testing"
)

// Each line is what a shell leaves of a del-range if a variable is not set.
func TestTxnDeletesNoRangeWithAMissingBound(t *testing.T) {
	for _, bounds := range []string{
		``, `..`, `a ..`, `.. b`, `a`, `"" .. b`, `a .. ""`, `"" ""`, `--to-end`, `.. --to-end`, `"" --to-end`,
		`"--all"`, `a --all`, `.. .. ..`,
	} {
		batch, err := parseTxn([]byte("then\ndel-range " + bounds))
		if err == nil || !strings.Contains(err.Error(), "is a variable not set?") {
			t.Errorf("del-range %s: %+v, %v", bounds, batch.Then, err)
		}
	}
}
