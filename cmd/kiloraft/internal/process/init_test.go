package process

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/internal/porttest"
)

// TestInitOfANodeThatIsDown: init waits for a node that starts, and says in the end why it got no answer.
func TestInitOfANodeThatIsDown(t *testing.T) {
	dead := porttest.Reserve(t)
	r := clitest.Command{}.Run(t, "init", "--timeout", "1s", "--endpoints", dead)
	if r.Code != cli.ExitFailed || r.Stdout != "" || !strings.Contains(r.Stderr, "timed out after 1s (--timeout): "+dead+" does not serve: connection refused") {
		t.Errorf("%+v", r)
	}
}
