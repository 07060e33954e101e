package keys

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestWatchUsage(t *testing.T) {
	for args, want := range map[string]string{
		"b a": "END is before START", "a a": "the range is empty", "a --key a": "not both", "--prefix a --key a": "not both", "a --prefix a": "not both",
		"--key=": "it is empty", "--from 0": "must be a number", "--once": "give --from",
	} {
		if r := (clitest.Command{}).Run(t, strings.Fields("watch "+args)...); r.Code != cli.ExitUsage || !strings.Contains(r.Stderr, want) {
			t.Errorf("%s: %+v", args, r)
		}
	}
}
