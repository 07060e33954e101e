package keys

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestKVCas(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	if r := c.Run(t, "kv", "cas", "k", "one", "--if-absent"); r.Code != cli.ExitDone || r.Stdout != "revision 4\n" {
		t.Errorf("if absent: %+v", r)
	}
	var got map[string]any
	clitest.ReadJSON(t, c.Run(t, "kv", "cas", "k", "two", "--if-value", "one", "-o", "json"), &got)
	if got["key"] != "k" || got["revision"] != 5.0 || got["succeeded"] != true || len(got) != 3 {
		t.Errorf("if value: %v", got)
	}
	clitest.ReadJSON(t, c.Run(t, "kv", "cas", "k", "", "--if-revision", "5", "-o", "json"), &got)
	if got["revision"] != 6.0 || c.Value("k") != "" {
		t.Errorf("if revision: %v, %q", got, c.Value("k"))
	}
	if r := c.Run(t, "kv", "cas", "k", "four", "--if-value="); r.Code != cli.ExitDone || r.Stdout != "revision 7\n" {
		t.Errorf("if the value is empty: %+v", r)
	}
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
		var compact bytes.Buffer
		if err := json.Compact(&compact, []byte(r.Stdout)); err != nil || compact.String() != want {
			t.Errorf("%s: %q, %v; want %s", line, r.Stdout, err, want)
		}
		if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "does not hold") {
			t.Errorf("%s: %+v", line, r)
		}
	}
	if keys := c.Keys(t); len(keys) != 1 || c.Value("k") != "four" {
		t.Errorf("a failed swap has written: %q, %q", keys, c.Value("k"))
	}
	c.Fail(shard.ErrUndetermined)
	if r := c.Run(t, "kv", "cas", "k", "new", "--if-absent", "-o", "json"); r.Code != cli.ExitFailed || r.Stdout != "" || !strings.Contains(r.Stderr, "may or may not") {
		t.Errorf("undetermined: %+v", r)
	}
}
