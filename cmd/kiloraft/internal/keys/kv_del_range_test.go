package keys

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

func TestKVDelRange(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Put("a", "b", "c", "d", "e")
	c.Run(t, "kv", "del-range", "b", "e", "-o", "json").HasJSON(t, `{"start": "b", "end": "e", "deleted": 3, "revision": 9}`)
	if len(c.Keys(t)) != 2 {
		t.Errorf("del-range leaves %q", c.Keys(t))
	}
	c.Run(t, "kv", "del-range", "b", "e").Prints(t, "deleted nothing: the range has no keys\n")
	c.Run(t, "kv", "del-range", "e", "--to-end").Prints(t, "deleted 1 key, at revision 10\n")
	c.Run(t, "kv", "put", "x", "v")
	c.Run(t, "kv", "del-range", "--all").Is(t, cli.ExitDone, "deleted 2 keys, at revision 12\n", "")
}

// An unset variable of a shell is an empty argument. It must not widen the range.
func TestKVDelRangeRefusesEmptyBounds(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "put", "k", "v")
	for _, bad := range []struct {
		args    []string
		message string
	}{
		{[]string{"", ""}, "START is empty; is a variable not set? To delete from the first key on, write '\\x00'; " +
			"to delete all keys, pass --all"},
		{[]string{"", "z"}, "START is empty"},
		{[]string{"", "--to-end"}, "START is empty"},
		{[]string{"a", ""}, "END is empty; is a variable not set? To delete all keys from START on, " +
			"pass --to-end instead"},
		{[]string{"--prefix", ""}, "--prefix is empty"},
	} {
		if r := c.Run(t, append([]string{"kv", "del-range"}, bad.args...)...); r.Code != cli.ExitUsage || !strings.Contains(r.Stderr, bad.message) || len(c.Keys(t)) != 1 {
			t.Errorf("%q: %+v, want %q", bad.args, r, bad.message)
		}
	}
	c.Run(t, "kv", "del-range", `\x00`, "z").Prints(t, "deleted 1 key, at revision 5\n")
}

func TestKVPrefix(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Put("t", "t/", "t/a", "t0", "\xfe\xff", "\xfe\xff\xff", "\xff", "\xff\xffz")
	for prefix, want := range map[string]string{"t/": "t/\nt/a\n", "t": "t\nt/\nt/a\nt0\n", `\xfe\xff`: "\\xfe\\xff\n\\xfe\\xff\\xff\n", `\xff`: "\\xff\n\\xff\\xffz\n", "x": ""} {
		c.Run(t, "kv", "scan", "--keys-only", "--prefix", prefix).Prints(t, want)
		r := c.Run(t, "kv", "del-range", "--dry-run", "--prefix", prefix)
		r.Prints(t, fmt.Sprintf("dry run: would delete %s with the prefix \"%s\"\n", words.Plural(uint64(strings.Count(want, "\n")), "key"), prefix))
	}
	if r := c.Run(t, "kv", "scan", "--keys-only", "--prefix", ""); strings.Count(r.Stdout, "\n") != 8 {
		t.Errorf("scan with an empty prefix: %+v", r)
	}
	if r := c.Run(t, "kv", "del-range", "--prefix", "t/"); r.Stdout != "deleted 2 keys, at revision 12\n" || len(c.Keys(t)) != 6 {
		t.Errorf("del-range: %+v", r)
	}
	c.Run(t, "kv", "del-range", "t", "--to-end", "--dry-run", "-o", "json").HasJSON(t, `{"dry_run": true, "keys": 6, "start": "t", "end": ""}`)
	if len(c.Keys(t)) != 6 {
		t.Errorf("a dry run leaves %q", c.Keys(t))
	}
}

// On a terminal, a large delete is confirmed. Scripts are not asked.
func TestKVDelRangeAsks(t *testing.T) {
	const keys = 1001
	for _, test := range []struct {
		name, line, typed string
		terminal          bool
		question          string // empty: none
		deleted           int
	}{
		{"confirmed", "--prefix k", "delete\n", true, `This deletes 1,001 keys with the prefix "k".`, keys},
		{"not confirmed", "--prefix k", "y\n", true, "This deletes 1,001 keys", 0},
		{"end of input", "--prefix k", "", true, "This deletes 1,001 keys", 0},
		{"--yes", "--prefix k --yes", "", true, "", keys},
		{"a script", "--all", "", false, "", keys + 1},
		{"few keys", "k k0002", "", true, "", 2},
		{"few keys without an end", "k0999 --to-end", "delete\n", true, `This deletes 3 keys from "k0999" on.`, 3},
		{"no keys without an end", "zz --to-end", "", true, "", 0},
		{"a dry run", "--all --dry-run", "", true, "", 0},
	} {
		c := clitest.Command{Store: clitest.NewStore(), Stdin: test.typed, Terminal: test.terminal}
		for i := range keys {
			c.Put(fmt.Sprintf("k%04d", i))
		}
		c.Put("z")
		r := c.Run(t, append([]string{"kv", "del-range"}, strings.Fields(test.line)...)...)
		asked := strings.Contains(r.Stderr, `Type "delete" to continue: `)
		if asked != (test.question != "") || !strings.Contains(r.Stderr, test.question) || keys+1-len(c.Keys(t)) != test.deleted {
			t.Errorf("%s: %+v, %d keys are left", test.name, r, len(c.Keys(t)))
		}
		if refused := asked && test.deleted == 0; refused != (r.Code == cli.ExitFailed) || refused != strings.Contains(r.Stderr, "nothing was deleted: it was not confirmed") {
			t.Errorf("%s: %+v", test.name, r)
		}
	}
}

func TestKVDelRangeSaysWhatAFailureHasDone(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Put("a", "b")
	for want, failure := range map[string]error{
		"no majority; nothing was deleted":               &shard.NotReadyError{Reason: "no majority"},
		"too old; --dry-run shows whether keys are left": &shard.OutcomeLostError{Reason: "too old"},
	} {
		c.Intercept(func(cmd *shard.Command) error {
			if cmd.Kind == shard.KindBatch {
				return failure
			}
			return nil
		})
		if r := c.Run(t, "kv", "del-range", "a", "z"); r.Code == cli.ExitDone || !strings.Contains(r.Stderr, want) {
			t.Errorf("%+v", r)
		}
	}
}

func TestKVDelRangeCountsWithoutListing(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Put("a", "b", "c")
	c.Intercept(func(cmd *shard.Command) error {
		if cmd.Kind == shard.KindScan && !cmd.CountOnly {
			t.Error("the keys were listed")
		}
		return nil
	})
	c.Run(t, "kv", "del-range", "--all", "--dry-run").Prints(t, "dry run: would delete 3 keys\n")
}
