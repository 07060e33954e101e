package keys

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestKV(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	if r := c.Run(t, "kv", "put", "hello", "world"); r.Code != cli.ExitDone || r.Stdout != "revision 4\n" || r.Stderr != "" {
		t.Errorf("put: %+v", r)
	}
	var written map[string]any
	clitest.ReadJSON(t, c.Run(t, "kv", "put", `odd\x00key\\`, "v", "-o", "json"), &written)
	if written["key"] != `odd\x00key\\` || written["revision"] != 5.0 {
		t.Errorf("put -o json: %v", written)
	}
	if c.Value("odd\x00key\\") != "v" {
		t.Errorf("keys: %q", c.Keys(t))
	}
	if r := c.Run(t, "kv", "get", "hello"); r.Code != cli.ExitDone || r.Stdout != "world" {
		t.Errorf("get: %+v", r)
	}
	var got map[string]any
	clitest.ReadJSON(t, c.Run(t, "-o", "json", "kv", "get", "hello"), &got)
	if got["key"] != "hello" || got["value"] != "world" || got["revision"] != 4.0 || len(got) != 3 {
		t.Errorf("get -o json: %v", got)
	}
	clitest.ReadJSON(t, c.Run(t, "kv", "del", "hello", "-o", "json"), &written)
	if written["revision"] != 6.0 {
		t.Errorf("del -o json: %v", written)
	}
	r := c.Run(t, "kv", "get", "hello", "-o", "json")
	if r.Code != cli.ExitNotFound || r.Stdout != "" || !strings.HasPrefix(r.Stderr, `kiloraft: get "hello": `) || strings.Count(r.Stderr, "hello") != 1 {
		t.Errorf("get of a deleted key: %+v", r)
	}
}

func TestKVBinaryValue(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore(), Stdin: "a\xff\x00"}
	if r := c.Run(t, "kv", "put", "k", "--value-file", "-"); r.Code != cli.ExitDone {
		t.Fatal(r)
	}
	if r := c.Run(t, "kv", "get", "k"); r.Stdout != "a\xff\x00" {
		t.Errorf("get: %+v", r)
	}
	var got map[string]any
	clitest.ReadJSON(t, c.Run(t, "kv", "get", "k", "-o", "json"), &got)
	if _, hasText := got["value"]; hasText || got["value_base64"] != "Yf8A" {
		t.Errorf("get -o json: %v", got)
	}
	if r := c.Run(t, "kv", "scan"); r.Stdout != "k\ta\\xff\\x00\n" {
		t.Errorf("scan: %+v", r)
	}
}

// A file that goes in comes out the same. People see what is in it.
func TestKVValueComesOutAsItWentIn(t *testing.T) {
	for _, test := range []struct{ value, onTerminal, inScan string }{
		{"", "\n", ""},
		{"größe", "größe\n", "größe"},
		{"two\n\tlines\n", "two\n\tlines\n", `two\x0a\x09lines\x0a`},
		{"two\n\n", "two\n\n", `two\x0a\x0a`},
		{`C:\new`, `C:\new` + "\n", `C:\new`},
		{"\x1b[2J\xff\x00\u202e", `\x1b[2J\xff\x00\xe2\x80\xae` + "\n", `\x1b[2J\xff\x00\xe2\x80\xae`},
	} {
		c := clitest.Command{Store: clitest.NewStore(), Stdin: test.value}
		c.Run(t, "kv", "put", "k", "--value-file", "-")
		if r := c.Run(t, "kv", "get", "k"); r.Stdout != test.value {
			t.Errorf("%q came out as %q", test.value, r.Stdout)
		}
		var record keyValueRecord
		clitest.ReadJSON(t, c.Run(t, "kv", "get", "k", "-o", "json"), &record)
		out := []byte{}
		switch {
		case record.Value != nil && record.ValueBase64 == nil:
			out = []byte(*record.Value)
		case record.Value == nil && record.ValueBase64 != nil:
			out, _ = base64.StdEncoding.DecodeString(*record.ValueBase64)
		}
		if string(out) != test.value {
			t.Errorf("%q came out in JSON as %+v", test.value, record)
		}
		if r := c.Run(t, "kv", "scan"); r.Stdout != "k\t"+test.inScan+"\n" {
			t.Errorf("%q is listed as %q, want %q", test.value, r.Stdout, test.inScan)
		}
		c.Terminal = true
		if r := c.Run(t, "kv", "get", "k"); r.Stdout != test.onTerminal {
			t.Errorf("%q is shown as %q, want %q", test.value, r.Stdout, test.onTerminal)
		}
	}
}

func TestValuesMayBeginWithADash(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	for _, test := range []struct {
		args  []string
		value string
	}{
		{[]string{"k", "-5"}, "-5"},
		{[]string{"k", "-5", "-o", "json"}, "-5"},
		{[]string{"-o", "json", "--timeout=3s", "--timeout", "5s", "k", "-5"}, "-5"},
		{[]string{"k", "-hello"}, "-hello"},
		{[]string{"k", "-"}, "-"},
		{[]string{"k", "--"}, ""}, // the end of the flags; VALUE is missing
		{[]string{"k", "--", "--"}, "--"},
		{[]string{"k", "--", "-o"}, "-o"},
		{[]string{"--", "k", "-5"}, "-5"},
		{[]string{"k", "-----BEGIN CERTIFICATE-----\nMII"}, "-----BEGIN CERTIFICATE-----\nMII"},
		{[]string{"k", "--- a: b"}, "--- a: b"},
		{[]string{"k", "--all of it"}, "--all of it"},
	} {
		c.Store = clitest.NewStore()
		r := c.Run(t, append([]string{"kv", "put"}, test.args...)...)
		if got := c.Value("k"); got != test.value || (r.Code == cli.ExitDone) != (test.value != "") {
			t.Errorf("%q: the value is %q, %+v", test.args, got, r)
		}
	}
	c.Run(t, "kv", "put", "k", "-5")
	if r := c.Run(t, "kv", "cas", "k", "-6", "--if-value", "-5"); r.Code != cli.ExitDone || c.Value("k") != "-6" {
		t.Errorf("cas: %+v", r)
	}
	// A misspelled flag is not taken for a value.
	for _, line := range []string{"kv put k --value-fil=f", "kv put k v -x", "kv put k --outputt json", "kv put k -5 6", "kv put k -ofoo"} {
		if r := c.Run(t, strings.Fields(line)...); r.Code != cli.ExitUsage || c.Value("k") != "-6" {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestKVValueFile(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "value")
	if err := os.WriteFile(name, []byte("from a file"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := clitest.Command{Store: clitest.NewStore(), Stdin: strings.Repeat("x", 2*shard.ValueBytesMax+1)}
	if r := c.Run(t, "kv", "put", "k", "--value-file", name); r.Code != cli.ExitDone || c.Value("k") != "from a file" {
		t.Errorf("put: %+v", r)
	}
	if r := c.Run(t, "kv", "put", "k", "--value-file", filepath.Join(dir, "none")); r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "no such file") {
		t.Errorf("put of no file: %+v", r)
	}
	if r := c.Run(t, "kv", "put", "k", "--value-file", "-"); r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "4,194,304") {
		t.Errorf("put of a value that is too long: %+v", r)
	}
}

func TestKVErrorsNameTheOperation(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	if r := c.Run(t, "kv", "put", "user/17", strings.Repeat("v", 5<<20+1)); r.Code != cli.ExitFailed || r.Stderr != `kiloraft: put "user/17": value has 5,242,881 bytes, the limit is 4,194,304`+"\n" {
		t.Errorf("put: %+v", r)
	}
	c.Fail(&shard.InvalidError{Field: "range", Reason: "is broken"})
	if r := c.Run(t, "kv", "scan", "-o", "json"); r.Code != cli.ExitFailed || r.Stderr != "kiloraft: scan: range is broken\n" {
		t.Errorf("scan: %+v", r)
	}
}

func TestKVScan(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	var none []any
	r := c.Run(t, "kv", "scan", "-o", "json")
	clitest.ReadJSON(t, r, &none)
	if none == nil || len(none) != 0 {
		t.Errorf("an empty scan printed %q", r.Stdout)
	}
	for _, k := range []string{"a", "b", `c\x01`, "d"} {
		c.Run(t, "kv", "put", k, "of "+k)
	}
	if r := c.Run(t, "kv", "scan"); r.Stdout != "a\tof a\nb\tof b\nc\\x01\tof c\\x01\nd\tof d\n" {
		t.Errorf("scan: %q", r.Stdout)
	}
	var rows []map[string]any
	clitest.ReadJSON(t, c.Run(t, "kv", "scan", "a", "d", "--reverse", "--limit", "2", "-o", "json"), &rows)
	if len(rows) != 2 || rows[0]["key"] != `c\x01` || rows[1]["value"] != "of b" || rows[1]["revision"] != 5.0 {
		t.Errorf("scan -o json: %v", rows)
	}
	rows = nil
	clitest.ReadJSON(t, c.Run(t, "kv", "scan", "d", "--keys-only", "-o", "json"), &rows)
	if _, hasValue := rows[0]["value"]; hasValue || rows[0]["key"] != "d" {
		t.Errorf("scan --keys-only: %v", rows)
	}
	if r := c.Run(t, "kv", "scan", "c", "--keys-only"); r.Stdout != "c\\x01\nd\n" {
		t.Errorf("scan --keys-only: %q", r.Stdout)
	}
}

func TestKVAtARevision(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "put", "a", "first")  // 4
	c.Run(t, "kv", "put", "a", "second") // 5
	c.Run(t, "kv", "put", "b", "other")  // 6
	c.Run(t, "kv", "del", "a")           // 7
	if r := c.Run(t, "kv", "get", "a", "--revision", "4"); r.Stdout != "first" {
		t.Errorf("at 4: %+v", r)
	}
	var got map[string]any
	clitest.ReadJSON(t, c.Run(t, "kv", "get", "a", "--revision", "6", "-o", "json"), &got)
	if got["value"] != "second" || got["revision"] != 5.0 {
		t.Errorf("at 6: %v", got)
	}
	if r := c.Run(t, "kv", "get", "a", "--revision", "7"); r.Code != cli.ExitNotFound || r.Stderr != "kiloraft: get \"a\": not found\n" {
		t.Errorf("at 7: %+v", r)
	}
	if r := c.Run(t, "kv", "scan", "--revision", "5"); r.Stdout != "a\tsecond\n" {
		t.Errorf("scan at 5: %+v", r)
	}
	if r := c.Run(t, "kv", "scan"); r.Stdout != "b\tother\n" {
		t.Errorf("scan: %+v", r)
	}
}

func TestKVAtAnyReplica(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "put", "a", "first")
	anyReplicaReads := 0
	c.Intercept(func(cmd *shard.Command) error {
		if cmd.AnyReplica {
			anyReplicaReads++
		}
		return nil
	})
	for i, line := range []string{"kv get a --revision 4 --any-replica", "kv scan --revision 4 --any-replica"} {
		if r := c.Run(t, strings.Fields(line)...); r.Code != cli.ExitDone || anyReplicaReads != i+1 {
			t.Errorf("%s: %+v, %d reads at any replica", line, r, anyReplicaReads)
		}
	}
	for _, line := range []string{"kv get a --any-replica", "kv scan --any-replica"} {
		if r := c.Run(t, strings.Fields(line)...); r.Code != cli.ExitUsage || r.Stdout != "" || !strings.Contains(r.Stderr, "give --revision, too") {
			t.Errorf("%s: %+v", line, r)
		}
	}
	if r := c.Run(t, "kv", "get", "a", "--revision", "4"); r.Stdout != "first" || anyReplicaReads != 2 {
		t.Errorf("without the flag: %+v, %d reads at any replica", r, anyReplicaReads)
	}
}

// Errors about a revision name the flag and say what to do.
func TestKVRevisionErrors(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	for _, line := range []string{"kv get a --revision 99", "kv scan --revision 99"} {
		r := c.Run(t, strings.Fields(line)...)
		if r.Code != cli.ExitFailed || r.Stdout != "" || !strings.Contains(r.Stderr, ": --revision 99: the revision is in the future") || !strings.Contains(r.Stderr, "kiloraft status") {
			t.Errorf("%s: %+v", line, r)
		}
	}
	c.Fail(shard.ErrCompacted)
	for _, line := range []string{"kv get a --revision 7", "kv scan --revision 7"} {
		r := c.Run(t, strings.Fields(line)...)
		if r.Code != cli.ExitFailed || !strings.Contains(r.Stderr, "--revision 7: "+shard.ErrCompacted.Error()) || !strings.Contains(r.Stderr, "kv.retention") {
			t.Errorf("%s: %+v", line, r)
		}
	}
	// Without the flag the error does not name it: a scan has lasted too long.
	if r := c.Run(t, "kv", "scan"); r.Code != cli.ExitFailed || strings.Contains(r.Stderr, "--revision") || !strings.Contains(r.Stderr, "kv.retention") {
		t.Errorf("scan: %+v", r)
	}
}

func TestKeysAndValuesAreExactBytes(t *testing.T) {
	const key, value = " K\r", "\ufeff \"v\"\r\n"
	file := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(file, []byte(value), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, source := range [][]string{{value}, {"--value-file", "-"}, {"--value-file", file + "\r"}} {
		c := clitest.Command{Store: clitest.NewStore(), Stdin: value}
		c.Run(t, append([]string{"kv", "put", key}, source...)...)
		if r := c.Run(t, "kv", "get", key); r.Stdout != value {
			t.Errorf("%q: %+v", source, r)
		}
		if r := c.Run(t, "kv", "get", "K"); r.Code != cli.ExitNotFound {
			t.Errorf("%q: %+v", source, r)
		}
		if r := c.Run(t, "kv", "cas", key, "new", "--if-value", value); r.Code != cli.ExitDone {
			t.Errorf("%q: %+v", source, r)
		}
	}
}

// --timeout is for each answer of the cluster, and not for all of them together.
func TestTimeoutIsForEachAnswer(t *testing.T) {
	keys := strings.Split("abcdefghijklmnopqrstuvwxyz", "")
	var commands sync.WaitGroup
	for line, want := range map[string]string{
		"kv scan --keys-only":          strings.Join(keys, "\n") + "\n",
		"kv del-range --all --dry-run": "dry run: would delete 26 keys\n",
		"kv del-range --all":           "deleted 26 keys, the last at revision 55\n",
	} {
		c := clitest.Command{Store: clitest.NewStore()}
		c.Put(keys...)
		c.Intercept(func(cmd *shard.Command) error {
			cmd.Limit = 1
			time.Sleep(200 * time.Millisecond)
			return nil
		})
		commands.Go(func() {
			if r := c.Run(t, strings.Fields(line+" --timeout 5s")...); r.Code != cli.ExitDone || r.Stdout != want {
				t.Errorf("%s: %+v, want %q", line, r, want)
			}
		})
	}
	commands.Wait()
}
