package main

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/certs"
	"github.com/kiloraft/kiloraft/internal/porttest"
	"github.com/kiloraft/kiloraft/shard"
)

// --timeout is for each answer of the cluster, and not for whoever reads the output.
func TestSlowReadersAreNotTimedOut(t *testing.T) {
	c := command{client: newFakeClient()}
	for _, k := range []string{"a", "b", "c"} {
		c.run(t, "kv", "put", k, "v")
	}
	c.client.pause = 10 * time.Millisecond
	for _, test := range []struct{ line, want string }{
		{"kv scan --keys-only --timeout 5ms", "a\nb\nc\n"},
		{"kv del-range --all --dry-run --timeout 5ms", "dry run: would delete 3 keys\n"},
		{"kv del-range --all --timeout 5ms", "deleted 3 keys, the last at revision 5\n"},
	} {
		if r := c.run(t, strings.Fields(test.line)...); r.code != exitDone || r.stdout != test.want {
			t.Errorf("%s: %+v, want %q", test.line, r, test.want)
		}
	}
}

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
		a := newApp(strings.NewReader(""), nil, nil, func(name string) (string, bool) { return test.variable, name == "KILORAFT_TIMEOUT" })
		root := a.rootCommand()
		root.AddCommand(&cobra.Command{Use: "wait", RunE: a.waitOnCluster(func(ctx context.Context, c *clusterConn, _ []string) error {
			if _, limited := ctx.Deadline(); limited != test.limited || c.timeout != test.callTimeout {
				t.Errorf("%q, variable %q: limited %v, %v for a call", test.flags, test.variable, limited, c.timeout)
			}
			return nil
		})})
		root.SetArgs(append([]string{"wait"}, strings.Fields(test.flags)...))
		if err := root.Execute(); err != nil {
			t.Error(err)
		}
	}
}

// Whoever waits for a cluster that does not answer is told so.
func TestWaitingSaysWhyThereIsNoStatus(t *testing.T) {
	address := porttest.Reserve(t)
	c, err := dial(target{endpoints: []string{address}, creds: certs.Plaintext()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	ctx, cancel := context.WithCancel(context.Background())
	var reason error
	_, err = c.waitForStatus(ctx, fullyReplicated, func(_ *kiloraftpb.StatusResponse, err error) { reason = err; cancel() })
	if err == nil || reason == nil || !strings.Contains(reason.Error(), address+" does not serve") {
		t.Errorf("%v, after %v", err, reason)
	}
}

// Nobody waits for an operation of a cluster that is gone.
func TestWaitingEndsWithoutAnswers(t *testing.T) {
	s, address := serveOperations(t, "")
	var polls atomic.Int64
	s.operations = func(q *kiloraftpb.ListOperationsRequest) (*kiloraftpb.ListOperationsResponse, error) {
		if polls.Add(1) > 1 {
			return nil, shard.ErrUnavailable
		}
		return s.list(q)
	}
	c := command{env: map[string]string{"KILORAFT_TIMEOUT": "1s"}}
	r := c.run(t, "node", "drain", "3", "--endpoints", address)
	if r.code != exitFailed || !strings.Contains(r.stderr, "unavailable") || !strings.Contains(r.stderr, "but operation 7 continues") {
		t.Errorf("%+v", r)
	}
}
