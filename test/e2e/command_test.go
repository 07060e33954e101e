package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

type output = subprocess.Output

// run runs a kiloraft command with KILORAFT_ENDPOINTS set.
func run(t *testing.T, endpoints string, args ...string) output {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	cmd := subprocess.Command(ctx, binaryPath, args...)
	cmd.Env = append(os.Environ(), "KILORAFT_ENDPOINTS="+endpoints)
	o := subprocess.Run(cmd)
	if o.Code < 0 {
		t.Fatalf("kiloraft %v did not exit: %s", args, o.Stderr)
	}
	return o
}

// run runs a command against the cluster, in plaintext unless args say otherwise.
func (c *cluster) run(args ...string) output { return run(c.t, c.EndpointList(), args...) }

// mustRun runs a command that must succeed, and decodes its JSON document into v, which may
// be nil.
func (c *cluster) mustRun(v any, args ...string) {
	c.t.Helper()
	if err := c.run(slices.Concat(args, c.auth, []string{"-o", "json"})...).Decode(v); err != nil {
		c.t.Fatalf("kiloraft %v: %v", args, err)
	}
}

func decodeJSON(t *testing.T, text string, v any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), v); err != nil {
		t.Fatalf("%v in %q", err, text)
	}
}

// checkFailure returns an error unless a command has failed with an exit code and a message
// on stderr that contains all words and no internals.
func checkFailure(o output, code int, words ...string) error {
	if o.Code != code {
		return fmt.Errorf("exit code %d, want %d: %s", o.Code, code, o.Stderr)
	}
	for _, w := range words {
		if !strings.Contains(o.Stderr, w) {
			return fmt.Errorf("stderr does not contain %q: %s", w, o.Stderr)
		}
	}
	if strings.Contains(o.Stderr, "rpc error") || strings.Contains(o.Stderr, "goroutine ") {
		return fmt.Errorf("stderr shows internals: %s", o.Stderr)
	}
	return nil
}

// expectFailure fails the test if checkFailure returns an error.
func expectFailure(t *testing.T, o output, code int, words ...string) {
	t.Helper()
	if err := checkFailure(o, code, words...); err != nil {
		t.Error(err)
	}
}
