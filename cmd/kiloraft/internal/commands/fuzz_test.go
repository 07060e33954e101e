package commands

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

// FuzzCommandLine checks that a command line either works, or fails with an exit code and one
// line that has neither a stack trace nor a gRPC error.
func FuzzCommandLine(f *testing.F) {
	for _, line := range []string{"kv put a b", "kv get", "kv scan b a", "kv del-range a", "kv put k -5 -o json", "kv cas k --- x", "kv put k -h", "kv del-range --prefix \\xff", "kv scan --prefix x", "shard show --key a", "settings set x", "node drain 0", "debug key", "ops cancel -1", "placement explain --shard x", "kv cas a b --if-revision 0", "-o yaml status", "watch --prefix a", "help kv", "completion bash"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		words := strings.Fields(line)
		for _, w := range words {
			// These would write files, start processes, or take long.
			for _, not := range []string{"demo", "cert", "start", "bench", "backup", "restore", "recover", "check", "timeout", "endpoints"} {
				if strings.Contains(w, not) {
					return
				}
			}
		}
		c := clitest.Command{Env: map[string]string{"KILORAFT_ENDPOINTS": "127.0.0.1:1", "KILORAFT_TIMEOUT": "1ms"}, Store: clitest.NewStore()}
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond) // a watch does not end by itself
		defer cancel()
		r := c.RunContext(t, ctx, words...)
		switch {
		case strings.Contains(r.Stderr, "goroutine ") || strings.Contains(r.Stderr, "rpc error"):
			t.Fatalf("%q: %s", line, r.Stderr)
		case r.Code < cli.ExitDone || r.Code > cli.ExitNotFound:
			t.Fatalf("%q: exit %d", line, r.Code)
		case r.Code != cli.ExitDone && (!strings.HasPrefix(r.Stderr, "kiloraft: ") || strings.Count(r.Stderr, "\n") != 1):
			t.Fatalf("%q: exit %d, and this is not one line by kiloraft: %q", line, r.Code, r.Stderr)
		}
	})
}
