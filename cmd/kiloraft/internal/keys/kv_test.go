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
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestKV(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "put", "hello", "world").Is(t, cli.ExitDone, "revision 4\n", "")
	c.Run(t, "kv", "put", `odd\x00key\\`, "v", "-o", "json").HasJSON(t, `{"key": "odd\\x00key\\\\", "revision": 5}`)
	if c.Value("odd\x00key\\") != "v" {
		t.Errorf("keys: %q", c.Keys(t))
	}
	c.Run(t, "kv", "get", "hello").Prints(t, "world")
	c.Run(t, "-o", "json", "kv", "get", "hello").IsJSON(t, cli.ExitDone, `{"key":"hello","value":"world","revision":4}`)
	c.Run(t, "kv", "del", "hello", "-o", "json").HasJSON(t, `{"revision": 6}`)
	r := c.Run(t, "kv", "get", "hello", "-o", "json")
	if r.Code != cli.ExitNotFound || r.Stdout != "" || !strings.HasPrefix(r.Stderr, `kiloraft: get "hello": `) || strings.Count(r.Stderr, "hello") != 1 {
		t.Errorf("get of a deleted key: %+v", r)
	}
}

func TestKVDelReportsAMissingKey(t *testing.T) {
	const note = "kiloraft: key \"k\" does not exist; nothing was deleted\n"
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "del", "k").Is(t, cli.ExitDone, "revision 4\n", note)
	c.Run(t, "kv", "put", "k", "").Succeeds(t)
	c.Run(t, "kv", "del", "k").Is(t, cli.ExitDone, "revision 6\n", "")
	c.Run(t, "kv", "del", "k").Is(t, cli.ExitDone, "revision 7\n", note)

	c.Intercept(func(cmd *shard.Command) error {
		if cmd.Kind == shard.KindGet {
			return &shard.DeniedError{Reason: "the user may only write"}
		}
		return nil
	})
	c.Run(t, "kv", "del", "k").Is(t, cli.ExitDone, "revision 8\n", "")
}

func TestKVBinaryValue(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore(), Stdin: "a\xff\x00"}
	c.Run(t, "kv", "put", "k", "--value-file", "-").Succeeds(t)
	c.Run(t, "kv", "get", "k").Prints(t, "a\xff\x00")
	c.Run(t, "kv", "get", "k", "-o", "json").IsJSON(t, cli.ExitDone, `{"key":"k","value_base64":"Yf8A","revision":4}`)
	c.Run(t, "kv", "scan").Prints(t, "k\ta\\xff\\x00\n")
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
		c.Run(t, "kv", "get", "k").Prints(t, test.value)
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
		c.Run(t, "kv", "scan").Prints(t, "k\t"+test.inScan+"\n")
		c.Terminal = true
		c.Run(t, "kv", "get", "k").Prints(t, test.onTerminal)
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
	c.Run(t, "kv", "put", "k", "--value-file", filepath.Join(dir, "none")).Fails(t, cli.ExitFailed, "no such file")
	c.Run(t, "kv", "put", "k", "--value-file", "-").Fails(t, cli.ExitFailed, "4,194,304")
}

func TestKVErrorsNameTheOperation(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "put", "user/17", strings.Repeat("v", 5<<20+1)).Is(t, cli.ExitFailed, "", `kiloraft: put "user/17": value has 5,242,881 bytes, the limit is 4,194,304`+"\n")
	c.Fail(&shard.InvalidError{Field: "range", Reason: "is broken"})
	c.Run(t, "kv", "scan", "-o", "json").Is(t, cli.ExitFailed, "", "kiloraft: scan: range is broken\n")
}

func TestKVScan(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "scan", "-o", "json").HasJSON(t, `[]`)
	for _, k := range []string{"a", "b", `c\x01`, "d"} {
		c.Run(t, "kv", "put", k, "of "+k)
	}
	c.Run(t, "kv", "scan").Prints(t, "a\tof a\nb\tof b\nc\\x01\tof c\\x01\nd\tof d\n")
	c.Run(t, "kv", "scan", "a", "d", "--reverse", "--limit", "2", "-o", "json").HasJSON(t, `[{"key": "c\\x01"}, {"value": "of b", "revision": 5}]`)
	c.Run(t, "kv", "scan", "d", "--keys-only", "-o", "json").IsJSON(t, cli.ExitDone, `[{"key":"d","revision":7}]`)
	c.Run(t, "kv", "scan", "c", "--keys-only").Prints(t, "c\\x01\nd\n")
}

func TestKVAtARevision(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "put", "a", "first")  // 4
	c.Run(t, "kv", "put", "a", "second") // 5
	c.Run(t, "kv", "put", "b", "other")  // 6
	c.Run(t, "kv", "del", "a")           // 7
	c.Run(t, "kv", "get", "a", "--revision", "4").Prints(t, "first")
	c.Run(t, "kv", "get", "a", "--revision", "6", "-o", "json").HasJSON(t, `{"value": "second", "revision": 5}`)
	c.Run(t, "kv", "get", "a", "--revision", "7").Is(t, cli.ExitNotFound, "", "kiloraft: get \"a\": not found\n")
	c.Run(t, "kv", "scan", "--revision", "5").Prints(t, "a\tsecond\n")
	c.Run(t, "kv", "scan").Prints(t, "b\tother\n")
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
		c.Run(t, strings.Fields(line)...).Fails(t, cli.ExitUsage, "pass --revision too")
	}
	if r := c.Run(t, "kv", "get", "a", "--revision", "4"); r.Stdout != "first" || anyReplicaReads != 2 {
		t.Errorf("without the flag: %+v, %d reads at any replica", r, anyReplicaReads)
	}
}

func TestKVStale(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "put", "a", "first")
	c.Run(t, "kv", "put", "a", "second")
	c.Intercept(func(cmd *shard.Command) error {
		if !cmd.System() && !cmd.Stale {
			t.Errorf("not stale: %+v", cmd)
		}
		return nil
	})
	c.Run(t, "kv", "get", "a", "--stale").Is(t, cli.ExitDone, "second", "read at revision 5\n")
	c.Run(t, "kv", "get", "a", "--stale", "--revision", "4").Is(t, cli.ExitDone, "first", "read at revision 4\n")
	c.Run(t, "kv", "get", "b", "--stale").Is(t, cli.ExitNotFound, "", "read at revision 5\nkiloraft: get \"b\": not found\n")
	c.Run(t, "kv", "scan", "--stale").Is(t, cli.ExitDone, "a\tsecond\n", "read at revision 5\n")
}

// Errors about a revision name the flag and say what to do.
func TestKVRevisionErrors(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	for _, line := range []string{"kv get a --revision 99", "kv scan --revision 99"} {
		r := c.Run(t, strings.Fields(line)...)
		r.Fails(t, cli.ExitFailed, ": --revision 99: the revision is in the future", "kiloraft status")
	}
	c.Fail(shard.ErrCompacted)
	for _, line := range []string{"kv get a --revision 7", "kv scan --revision 7"} {
		r := c.Run(t, strings.Fields(line)...)
		r.Fails(t, cli.ExitFailed, "--revision 7: "+shard.ErrCompacted.Error(), "kv.retention")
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
		c.Run(t, "kv", "get", key).Prints(t, value)
		c.Run(t, "kv", "get", "K").Fails(t, cli.ExitNotFound)
		c.Run(t, "kv", "cas", key, "new", "--if-value", value).Succeeds(t)
	}
}

// --timeout is for each answer of the cluster, and not for all of them together.
func TestTimeoutIsForEachAnswer(t *testing.T) {
	cputest.Long(t)
	keys := strings.Split("abcdefghijklmnopqrstuvwxyz", "")
	var commands sync.WaitGroup
	for line, want := range map[string]string{
		"kv scan --keys-only":          strings.Join(keys, "\n") + "\n",
		"kv del-range --all --dry-run": "dry run: would delete 26 keys\n",
		"kv del-range --all":           "deleted 26 keys, at revision 30\n",
	} {
		c := clitest.Command{Store: clitest.NewStore()}
		c.Put(keys...)
		c.Intercept(func(cmd *shard.Command) error {
			cmd.Limit = 1
			time.Sleep(200 * time.Millisecond)
			return nil
		})
		commands.Go(func() {
			c.Run(t, strings.Fields(line+" --timeout 5s")...).Prints(t, want)
		})
	}
	commands.Wait()
}

func TestKVPutWithABadTTL(t *testing.T) {
	var c clitest.Command
	for _, ttl := range []string{"", "0", "-1m", "1s", "soon"} {
		c.Run(t, "kv", "put", "k", "v", "--ttl="+ttl).Fails(t, cli.ExitUsage, "from 2s")
	}
	c.Run(t, "kv", "put", "k", "v", "--ttl=1m", "--lease=7").Fails(t, cli.ExitUsage, "not both")
}
