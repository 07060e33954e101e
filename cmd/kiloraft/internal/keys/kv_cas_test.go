package keys

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestKVCas(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "cas", "k", "one", "--if-absent").Prints(t, "revision 4\n")
	c.Run(t, "kv", "cas", "k", "two", "--if-value", "one", "-o", "json").IsJSON(t, cli.ExitDone, `{"key":"k","succeeded":true,"revision":5}`)
	c.Run(t, "kv", "cas", "k", "", "--if-revision", "5", "-o", "json").HasJSON(t, `{"revision": 6}`)
	if c.Value("k") != "" {
		t.Errorf("if revision: %q", c.Value("k"))
	}
	c.Run(t, "kv", "cas", "k", "four", "--if-value=").Prints(t, "revision 7\n")
	for _, bad := range []struct{ line, message string }{
		{"kv cas k new --if-absent", `cas "k": --if-absent does not hold: the key has a value written at revision 7; nothing was written`},
		{"kv cas k new --if-value two", `cas "k": --if-value "two" does not hold: the key has a value written at revision 7`},
		{"kv cas k new --if-revision 5", `cas "k": --if-revision 5 does not hold: the key has a value written at revision 7`},
		{"kv cas none new --if-revision 5", `cas "none": --if-revision 5 does not hold: the key has no value`},
		{"kv cas none new --if-value x", `cas "none": --if-value "x" does not hold: the key has no value`},
	} {
		r := c.Run(t, strings.Fields(bad.line)...)
		if r.Code != cli.ExitFailed || r.Stdout != "" || !strings.HasPrefix(r.Stderr, "kiloraft: "+bad.message) {
			t.Errorf("%s: %+v, want %q", bad.line, r, bad.message)
		}
	}
	// With -o json there is one document, whether the condition holds or not.
	for line, want := range map[string]string{
		"kv cas k new --if-revision 5 -o json":   `{"key":"k","succeeded":false,"current":{"key":"k","value":"four","revision":7}}`,
		"kv cas none new --if-value x -o json":   `{"key":"none","succeeded":false,"current":null}`,
		"kv cas none new --if-revision 5 -ojson": `{"key":"none","succeeded":false,"current":null}`,
	} {
		r := c.Run(t, strings.Fields(line)...)
		r.IsJSON(t, cli.ExitFailed, want)
		if !strings.Contains(r.Stderr, "does not hold") {
			t.Errorf("%s: %+v", line, r)
		}
	}
	if keys := c.Keys(t); len(keys) != 1 || c.Value("k") != "four" {
		t.Errorf("a failed swap has written: %q, %q", keys, c.Value("k"))
	}
	c.Fail(shard.ErrUndetermined)
	c.Run(t, "kv", "cas", "k", "new", "--if-absent", "-o", "json").Fails(t, cli.ExitFailed, "may or may not")
}
