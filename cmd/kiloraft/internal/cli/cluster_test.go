package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// A command that waits for the cluster to change takes as long as that takes, unless the command
// line says otherwise. A variable is for all commands, and bounds their calls only.
func TestOnlyTheCommandLineLimitsAWait(t *testing.T) {
	for _, test := range []struct {
		flags, variable string
		limited         bool
		callTimeout     time.Duration
	}{
		{"", "", false, 10 * time.Second},
		{"", "30s", false, 30 * time.Second},
		{"--timeout 1h", "30s", true, time.Hour},
	} {
		cc := New(Build{}, nil, nil, t.Output(), func(name string) (string, bool) { return test.variable, name == "KILORAFT_TIMEOUT" })
		wait := &cobra.Command{Use: "wait", RunE: cc.WaitOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			if _, limited := ctx.Deadline(); limited != test.limited || c.Timeout != test.callTimeout {
				t.Errorf("%q, variable %q: limited %v, %v for a call", test.flags, test.variable, limited, c.Timeout)
			}
			return nil
		})}
		if code := cc.Run(t.Context(), []*cobra.Command{wait}, append([]string{"wait"}, strings.Fields(test.flags)...)); code != ExitDone {
			t.Errorf("exit %d", code)
		}
	}
}
