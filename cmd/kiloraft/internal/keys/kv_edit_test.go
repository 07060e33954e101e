package keys

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

// editing returns a command whose editor saves a text, and the directory of its temporary files.
func editing(t *testing.T, value, saved string) (c clitest.Command, temporary string) {
	source := filepath.Join(t.TempDir(), "with space")
	if err := os.WriteFile(source, []byte(saved), 0o600); err != nil {
		t.Fatal(err)
	}
	temporary = t.TempDir()
	t.Setenv("TMPDIR", temporary)
	c = clitest.Command{Store: clitest.NewStore(), Env: map[string]string{"EDITOR": "cp '" + source + "'"}}
	c.Run(t, "kv", "put", "k", value).Succeeds(t)
	return c, temporary
}

func TestKVEdit(t *testing.T) {
	for _, x := range []struct{ value, saved, want string }{
		{"old", "new", "new"}, {"old", "new\n", "new"}, {"old", "new\r\n", "new"}, {"old", "\ufeffnew\n", "new"},
		{"old", "new\n\n", "new\n"}, {"old\n", "new\n", "new\n"}, {"", "new\n", "new"}, {"a\r", "b\r\n", "b\r"},
		{"old", "old\n", "old"}, {"old", "", "old"}, {"old", "\n", "old"},
		{"old", "\xff\xfen\x00\r\x00\n\x00", "n"}, {"old", "a\rb", "a\rb"},
		{"\ufeffold", "\ufeffnew", "\ufeffnew"}, {"\ufeffold", "new", "new"}, {"\ufeffold", "\xfe\xff\x00n", "\ufeffn"},
	} {
		c, temporary := editing(t, x.value, x.saved)
		r := c.Run(t, "kv", "edit", "k")
		if r.Code != cli.ExitDone || c.Value("k") != x.want || (r.Stdout == "") != (x.want == x.value) {
			t.Errorf("%q: %q, %+v", x, c.Value("k"), r)
		}
		if left, _ := os.ReadDir(temporary); len(left) > 0 {
			t.Errorf("%q has left %v", x, left)
		}
	}
}

func TestKVEditKeepsTheText(t *testing.T) {
	onWrite := func(f func(*shard.Command) error) func(clitest.Command) {
		return func(c clitest.Command) {
			c.Intercept(func(cmd *shard.Command) error {
				if cmd.Kind == shard.KindGet {
					return nil
				}
				return f(cmd)
			})
		}
	}
	for message, disturb := range map[string]func(clitest.Command){
		"was changed at revision": func(c clitest.Command) {
			onWrite(func(*shard.Command) error {
				c.Store.Apply(&shard.Command{Kind: shard.KindPut, Key: shard.UserKey([]byte("k")), Value: []byte("old")})
				return nil
			})(c)
		},
		"may or may not": onWrite(func(*shard.Command) error { return shard.ErrUndetermined }),
		"exit status 1":  func(c clitest.Command) { c.Env["VISUAL"] = `f() { ` + c.Env["EDITOR"] + ` "$1"; false; }; f` },
	} {
		c, _ := editing(t, "old", "new\n")
		disturb(c)
		r := c.Run(t, "kv", "edit", "k")
		r.Fails(t, cli.ExitFailed, message, "your text is in ")
		_, file, _ := strings.Cut(strings.TrimSpace(r.Stderr), "your text is in ")
		text, _ := os.ReadFile(file)
		dir, err := os.Stat(filepath.Dir(file))
		if err != nil || string(text) != "new" || dir.Mode().Perm() != 0o700 || c.Value("k") != "old" {
			t.Errorf("%s: the file has %q, and the key %q; %v", message, text, c.Value("k"), err)
		}
	}
}

func TestKVEditExplains(t *testing.T) {
	c, _ := editing(t, "old", strings.Repeat("x", 9_000_000))
	c.Run(t, "kv", "edit", "k").Fails(t, cli.ExitFailed, "9,000,000 bytes", "your text is in")
	c.Env["EDITOR"] = "true"
	if r := c.Run(t, "kv", "edit", "k"); r.Code != cli.ExitDone || !strings.Contains(r.Stderr, "--wait") {
		t.Errorf("%+v", r)
	}
}

func TestKVEditRejects(t *testing.T) {
	for _, binary := range []string{"k8s\x00\n", "\xff\xfe", "\x08\x01"} {
		c, _ := editing(t, binary, "new")
		c.Run(t, "kv", "edit", "k").Fails(t, cli.ExitFailed, "is binary")
	}
	c, _ := editing(t, "old", "n\x00e\x00")
	c.Run(t, "kv", "edit", "k").Fails(t, cli.ExitFailed, "not UTF-8", "your text is in")
	c.Run(t, "kv", "edit", "missing").Fails(t, cli.ExitNotFound)
	c.Env["EDITOR"] = `f() { echo unsaved >"$1.swp"; false; }; f`
	c.Run(t, "kv", "edit", "k").Fails(t, cli.ExitFailed, "its recovery files are in")
	c.Env = nil
	c.Run(t, "kv", "edit", "k").Fails(t, cli.ExitFailed, "set EDITOR")
}
