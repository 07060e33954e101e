package keys

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestAnExportThatIsCutAnywhereIsAnError(t *testing.T) {
	source := clitest.Command{Store: clitest.NewStore()}
	values := map[string]string{"a": "text", "b": "two\n\"lines\"", "c": "\x00\xff\x00\xff\x00\xff"}
	for key, value := range values {
		source.Stdin = value
		source.Run(t, "kv", "put", key, "--value-file", "-").Succeeds(t)
	}
	for _, format := range []string{"csv", "jsonl"} {
		whole := source.Run(t, "kv", "export", "--format", format).Stdout
		target := clitest.Command{Store: clitest.NewStore()}
		for end := 1; end < len(whole)-1; end++ {
			target.Stdin = whole[:end]
			if target.Stdin == "key,value" || target.Stdin == "key,value,value_base64" { // whole files without keys
				target.Run(t, "kv", "import", "-").Succeeds(t, "imported 0 keys")
				continue
			}
			for _, flags := range [][]string{{"--dry-run"}, nil} {
				if r := target.Run(t, append([]string{"kv", "import", "-"}, flags...)...); r.Code != cli.ExitFailed {
					t.Fatalf("%q: %+v", target.Stdin, r)
				}
			}
			for _, key := range target.Keys(t) {
				if got := target.Value(key); got != values[key] {
					t.Fatalf("%q has stored %q", target.Stdin, got)
				}
			}
		}
		target.Stdin = strings.TrimSuffix(whole, "\n")
		target.Run(t, "kv", "import", "-").Succeeds(t, "imported 3 keys")
		target.Stdin = whole[:strings.LastIndex(target.Stdin, "\n")+1]
		target.Run(t, "kv", "import", "-").Fails(t, cli.ExitFailed, "--partial")
		target.Run(t, "kv", "import", "-", "--partial").Succeeds(t, "imported 2 keys")

		for prefix, want := range map[string]string{"a": "imported 1 key", "none": "imported 0 keys"} {
			target.Stdin = source.Run(t, "kv", "export", "--format", format, "--prefix", prefix).Stdout
			target.Run(t, "kv", "import", "-").Succeeds(t, want)
		}
	}
}

// An export of no keys is empty in JSON Lines, but has a header in CSV.
func TestAnEmptyFileIsNoCSV(t *testing.T) {
	c, file := clitest.Command{Store: clitest.NewStore()}, filepath.Join(t.TempDir(), "keys")
	for _, name := range []string{file + ".csv", file + ".jsonl"} {
		c.Run(t, "kv", "export", name).Succeeds(t)
		c.Run(t, "kv", "import", name).Succeeds(t, "imported 0 keys")
	}
	if err := os.Truncate(file+".csv", 0); err != nil {
		t.Fatal(err)
	}
	c.Run(t, "kv", "import", file+".csv").Fails(t, cli.ExitFailed, "truncated", "--partial")
	c.Run(t, "kv", "import", file+".csv", "--partial").Succeeds(t, "imported 0 keys")
}

func TestKeysWithALeaseNeedAFlag(t *testing.T) {
	for _, text := range []string{
		"Key;Lease;Value\r\nconf;0;v\r\nlogin;00ff;v\r\n", // a spreadsheet has moved and deleted columns
		"key,value,value_base64,lease,export\nconf,v,,,\nlogin,v,,00ff,last\n",
		`{"key":"conf","value":"v","lease":"0"}` + "\n" + `{"key":"login","value":"v","lease":"00ff"}`,
	} {
		c, file := clitest.Command{Store: clitest.NewStore()}, filepath.Join(t.TempDir(), "keys")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Run(t, "kv", "import", file, "--dry-run").Fails(t, cli.ExitFailed, "--leased-keys")
		c.Run(t, "kv", "import", file).Fails(t, cli.ExitFailed, "--leased-keys", "no key was written")
		if keys := c.Keys(t); len(keys) > 0 {
			t.Errorf("a refused file has written %q", keys)
		}
		c.Run(t, "kv", "import", file, "--leased-keys", "skip", "-o", "json").HasJSON(t, `{"keys": 1, "skipped": 1}`)
		if keys := strings.Join(c.Keys(t), " "); keys != "conf" {
			t.Errorf("the keys are %s", keys)
		}
		c.Run(t, "kv", "import", file, "--leased-keys", "permanent", "-o", "json").HasJSON(t, `{"keys": 2, "leased": 1}`)
	}
}
