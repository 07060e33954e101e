package keys

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

func TestImportGivesBackEveryByteOfAnExport(t *testing.T) {
	source := clitest.Command{Store: clitest.NewStore()}
	source.Put("outside")
	values := map[string]string{"in/empty": "", "in/=": "=cmd()", "in/\\,\"\n": "a\r\nb", "in/ü": "'-ü\n<\u2028"}
	for b := range 256 {
		values["in/"+string([]byte{byte(b), 0})] = string([]byte{byte(b)})
	}
	for key, value := range values {
		source.Stdin = value
		source.Run(t, "kv", "put", shard.FormatUserKey([]byte(key)), "--value-file", "-").Succeeds(t)
	}
	dir := t.TempDir()
	files := []string{filepath.Join(dir, "a.jsonl"), filepath.Join(dir, "a.CSV"), filepath.Join(dir, "scan")}
	for _, file := range files[:2] {
		source.Run(t, "kv", "export", "--prefix", "in/", file, "-o", "json").HasJSON(t, `{"keys": 260}`)
	}
	scan := source.Run(t, "kv", "scan", "--prefix", "in/", "-o", "json").Stdout
	if err := os.WriteFile(files[2], []byte(scan), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		target := clitest.Command{Store: clitest.NewStore()}
		target.Run(t, "kv", "import", file).Succeeds(t, "imported 260 keys")
		if keys := target.Keys(t); len(keys) != len(values) {
			t.Errorf("%s has %d keys", file, len(keys))
		}
		for key, want := range values {
			if got := target.Value(key); got != want {
				t.Errorf("%s: %q is %q, and was %q", file, key, got, want)
			}
		}
	}
}

func TestExportToStandardOutput(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "put", "a", "-1").Succeeds(t)
	c.Run(t, "kv", "put", "a", "2").Succeeds(t)
	c.Run(t, "kv", "export", "--format", "csv", "--revision", "4").
		Is(t, cli.ExitDone, "key,value,value_base64,lease,export\na,'-1,,,last\n",
			"exported 1 key (3 B), at revision 4\n")
	c.Run(t, "kv", "export", "--dry-run").Prints(t, "would export 1 key (2 B), at revision 5\n")
}

func TestFailedExportKeepsTheOldFile(t *testing.T) {
	c, dir := clitest.Command{Store: clitest.NewStore()}, t.TempDir()
	file := filepath.Join(dir, "keys")
	if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Run(t, "kv", "export", file, "--dry-run").Succeeds(t)
	c.Fail(&shard.InvalidError{Field: "scan", Reason: "is refused"})
	c.Run(t, "kv", "export", file).Fails(t, cli.ExitFailed, "is refused")
	content, _ := os.ReadFile(file)
	if entries, _ := os.ReadDir(dir); string(content) != "old" || len(entries) != 1 {
		t.Errorf("the file has %q, and the folder %v", content, entries)
	}
}

func TestImportWritesAllBeforeABadLine(t *testing.T) {
	text := "key,value\n"
	for i := range portionKeysMax + 2 {
		text += fmt.Sprintf("k%d,%d\n", i%3, i)
	}
	c := clitest.Command{Stdin: text + "bad\nlater,1\n"}
	c.Run(t, "kv", "import", "-", "--dry-run").Fails(t, cli.ExitFailed, "standard input: line 4100: the row ends")
	c.Store = clitest.NewStore()
	c.Run(t, "kv", "import", "-").Fails(t, cli.ExitFailed, "line 4100: ", "Written before it: 4,098 keys")
	got := []string{strings.Join(c.Keys(t), " "), c.Value("k0"), c.Value("k1"), c.Value("k2")}
	if !slices.Equal(got, []string{"k0 k1 k2", "4095", "4096", "4097"}) {
		t.Errorf("keys and values: %q", got)
	}
}

func TestImportNamesTheLineThatTheClusterRefuses(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore(), Stdin: "key,value\na,1\nb,2\n"}
	c.Intercept(func(command *shard.Command) error {
		if shard.FormatKey(command.Key) == "b" {
			return &shard.InvalidError{Field: "key", Reason: "is refused"}
		}
		return nil
	})
	c.Run(t, "kv", "import", "-").Fails(t, cli.ExitFailed, `line 3: put "b": `, "before line 2: 0 keys, and perhaps some")
}

func TestImportBeginsWithOnePut(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore(), Stdin: "key,value\na,1\nb,2\n"}
	c.Intercept(func(command *shard.Command) error {
		if shard.FormatKey(command.Key) == "a" {
			return &shard.InvalidError{Field: "key", Reason: "is refused"}
		}
		return nil
	})
	c.Run(t, "kv", "import", "-").Fails(t, cli.ExitFailed, `line 2: put "a": `)
	if c.Value("b") != "" {
		t.Error("the second put did not wait for the first")
	}
}

// The bucket of a rate holds one second of it.
func TestImportKeepsWithinItsTimeoutAtAnyRate(t *testing.T) {
	const timeout = 10 * time.Second
	for _, rate := range []int{1, 7, 100, 1000, 100_000} {
		window, tokens := 1, rate
		for range 30 {
			took := time.Duration(max(window-tokens, 0)) * time.Second / time.Duration(rate)
			if took > timeout/2 {
				t.Errorf("at %d per second, %d puts take %v", rate, window, took)
			}
			window, tokens = nextWindow(window, window, took, timeout), max(tokens-window, 0)
		}
		if window < min(rate, portionKeysMax) || window > portionKeysMax {
			t.Errorf("at %d per second the window is %d", rate, window)
		}
	}
}

func TestImportRefusesBytesThatItsEncodingLacks(t *testing.T) {
	for _, line := range []string{"\x81,1,", "b,\x81,"} {
		c := clitest.Command{Store: clitest.NewStore(), Stdin: "key,value,value_base64\na,,/++/vQ==\n" + line}
		c.Run(t, "kv", "import", "-", "--encoding", "windows-1252").
			Fails(t, cli.ExitFailed, "line 3: the text is not in the encoding", "Written before it: 1 key")
	}
}

func TestImportOfUTF16(t *testing.T) {
	const want = "größe 😀\ufffd"
	for name, order := range map[string]binary.ByteOrder{"utf-16le": binary.LittleEndian, "UTF-16BE": binary.BigEndian} {
		run := func(mark string, flags ...string) (clitest.Result, string) {
			file, _ := binary.Append(nil, order, utf16.Encode([]rune(mark+"key,value\r\na,"+want+"\r\n")))
			path := filepath.Join(t.TempDir(), "keys.csv")
			if err := os.WriteFile(path, file, 0o600); err != nil {
				t.Fatal(err)
			}
			c := clitest.Command{Store: clitest.NewStore()}
			r := c.Run(t, append([]string{"kv", "import", path}, flags...)...)
			return r, c.Run(t, "kv", "get", "a").Stdout
		}
		r, _ := run("")
		r.Fails(t, cli.ExitFailed, "without a byte order mark", "--encoding utf-16le", "no key was written")
		for _, c := range []struct {
			mark  string
			flags []string
		}{{"", []string{"--encoding", name}}, {"\ufeff", nil}, {"\ufeff", []string{"--encoding", "utf-16"}}} {
			if r, got := run(c.mark, c.flags...); got != want {
				t.Errorf("%s, %q: %q, %+v", name, c, got, r)
			}
		}
	}
}

func TestImportOfAnotherEncodingAndOfLeases(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore(), Stdin: "{\"key\":\"a\",\"value\":\"\x80\",\"lease\":\"00ff\"}"}
	c.Run(t, "kv", "import", "-").Fails(t, cli.ExitFailed, "--encoding windows-1252")
	c.Run(t, "kv", "import", "-", "--encoding", "utf8").Fails(t, cli.ExitFailed, "not UTF-8")
	c.Run(t, "kv", "import", "-", "--encoding", "runes").Fails(t, cli.ExitUsage, "--encoding")
	c.Run(t, "kv", "import", "-", "--encoding", "CP1252", "--leased-keys", "permanent").
		Is(t, cli.ExitDone, "imported 1 key (4 B)\n", "keys that had a lease have none, and do not expire: 1\n")
	if c.Value("a") != "€" {
		t.Errorf("the value is %q", c.Value("a"))
	}
}

func TestImportObeysTheFlagsThatItNames(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore(), Stdin: `[{"key":"a\\b","flags":0,"value":"MQ=="},{"key":"c"}]`}
	args := []string{"kv", "import", "-"}
	for _, flag := range []string{"--base64 values", "--escapes none", "--empty-values"} {
		c.Run(t, args...).Fails(t, cli.ExitFailed, flag)
		args = append(args, strings.Fields(flag)...)
	}
	c.Run(t, args...).Succeeds(t, "imported 2 keys")
	if got := c.Value(`a\b`); got != "1" {
		t.Errorf("the value is %q", got)
	}
	for _, flag := range []string{"--base64", "--escapes"} {
		c.Run(t, "kv", "import", "-", flag, "yes").Fails(t, cli.ExitUsage, flag+" must be")
	}
}

func TestImportWarnsOfAPart(t *testing.T) {
	const one = `{"header":{},"kvs":[{"key":"YQ==","value":"YQ=="}],`
	for _, c := range []struct{ text, want string }{
		{one + `"count":1}`, ""},
		{one + `"more":true,"count":3}`, "lacks 2 keys"},
		{one + `"count":"2"}`, "lacks 1 key"},
		{one + `"more":true}`, "more keys follow"},
		{`{"header":{},"count":7}`, "lacks 7 keys"},
		{one + `"more":true,"count":2}` + one + `"count":1}`, ""},
		{one + `"more":true,"count":3}` + one + `"count":1}`, "lacks 2 keys"},
		{`{"key":"a b","value":"c d","more":true,"count":3}`, ""},
		{"key,value,value_base64\na,,AAAA\n", ""},
		{"key,value\na,b", ""},
	} {
		r := clitest.Command{Stdin: c.text}.Run(t, "kv", "import", "-", "--dry-run")
		if r.Code != 0 || !strings.Contains(r.Stderr, c.want) || (c.want == "" && r.Stderr != "") {
			t.Errorf("%s: %+v", c.text, r)
		}
	}
}
