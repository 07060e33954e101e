package keys

import (
	"strconv"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestKVAdd(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "add", "n").Prints(t, "1\n")
	c.Run(t, "kv", "add", "n", "-5", "-o", "json").IsJSON(t, cli.ExitDone, `{"key":"n","sum":-4,"revision":5}`)
	c.Run(t, "kv", "add", "n", "010").Prints(t, "6\n")
	c.Run(t, "kv", "add", "n", "-1,000").Prints(t, "-994\n")
	c.Run(t, "kv", "add", "n", "+2k").Prints(t, "1006\n")
	for _, delta := range []string{"", "1.5", "-x", "9223372036854775808"} { // "" is a variable that is not set
		c.Run(t, "kv", "add", "n", delta).Fails(t, cli.ExitUsage, "must be a whole number")
	}
	c.Run(t, "kv", "add", "n", "9223372036854775807").Fails(t, cli.ExitFailed, `counter "n" is 1006, and adding`)
	c.Run(t, "kv", "put", "text", "five")
	c.Run(t, "kv", "add", "text").Fails(t, cli.ExitFailed, `the value of "text" is not a counter`)
	if c.Value("n") != "1006" || c.Value("text") != "five" {
		t.Errorf("adds that failed have left %q and %q", c.Value("n"), c.Value("text"))
	}
}

func TestTxnAdd(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	run := func(input string, args ...string) clitest.Result {
		c.Stdin = input
		return c.Run(t, append([]string{"txn"}, args...)...)
	}
	run("then\nadd a -2\nadd b 1k").Prints(t, "\"then\" ran at revision 4\n  add a -2 = -2\n  add b 1000 = 1000\n")
	run(`{"then": [{"kind": "add", "key": "a", "delta": 9007199254740995}]}`, "-o", "json").IsJSON(t, cli.ExitDone,
		`{"succeeded":true,"revision":5,"results":[{"kind":"add","key":"a","sum":9007199254740993}]}`)
	run("then\nput c new\nadd b 9223372036854775807").Fails(t, cli.ExitFailed, `counter "b" is 1000`)
	if keys := c.Keys(t); len(keys) != 2 {
		t.Errorf("a batch whose add has failed has left %q", keys)
	}
	for input, message := range map[string]string{
		"then\nadd a":   "write add KEY DELTA", // as after a variable that is not set
		"then\nadd a x": "must be a whole number",
		`{"then": [{"kind": "add", "key": "a"}]}`:                "delta is missing",
		`{"then": [{"kind": "add", "key": "a", "delta": null}]}`: "delta is missing",
		`{"then": [{"kind": "add", "key": "a", "delta": 1.5}]}`:  "delta must be a whole number",
	} {
		run(input).Fails(t, cli.ExitUsage, message)
	}
}

// txn prints a delta as it was understood, and that text is a delta, too.
func FuzzParseDelta(f *testing.F) {
	for _, text := range []string{"", "-5", "+2k", "-1,000", "1e18", "-9223372036854775808", "9223372036854775808"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		delta, err := parseDelta(text)
		if err != nil {
			return
		}
		if again, err := parseDelta(strconv.FormatInt(delta, 10)); err != nil || again != delta {
			t.Errorf("%q is %d, and then %d, %v", text, delta, again, err)
		}
	})
}
