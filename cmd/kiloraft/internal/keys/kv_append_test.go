package keys

import (
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestKVAppend(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	c.Run(t, "kv", "append", "o/", "one").Prints(t, "o/0000000000000000004-00000\n")
	c.Run(t, "kv", "append", "o/", "-2", "--suffix", `/\xff`, "-o", "json").IsJSON(t, cli.ExitDone,
		`{"key":"o/0000000000000000005-00000/\\xff","revision":5}`)
	c.Run(t, "kv", "append", "o/").Fails(t, cli.ExitUsage, "VALUE is missing")
	c.Run(t, "kv", "append", "", "v").Fails(t, cli.ExitUsage, "empty") // a variable that is not set
	if keys := c.Keys(t); len(keys) != 2 || c.Value("o/0000000000000000005-00000/\xff") != "-2" {
		t.Errorf("the store has %q", keys)
	}
}

func TestTxnAppend(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore()}
	run := func(input string, args ...string) clitest.Result {
		c.Stdin = input
		return c.Run(t, append([]string{"txn"}, args...)...)
	}
	run("then\nappend o/ a\nappend p/ \"b c\" suffix /x").Prints(t,
		"\"then\" ran at revision 4\n  append o/0000000000000000004-00000\n  append p/0000000000000000004-00001/x\n")
	run(`{"then": [{"kind": "append", "prefix": "o/", "suffix": "x", "value": "d"}]}`, "-o", "json").IsJSON(t,
		cli.ExitDone, `{"succeeded":true,"revision":5,"results":[{"kind":"append","key":"o/0000000000000000005-00000x"}]}`)
	if got := c.Value("p/0000000000000000004-00001/x") + c.Value("o/0000000000000000005-00000x"); got != "b cd" {
		t.Errorf("the values are %q", got)
	}
	for input, message := range map[string]string{
		"then\nappend o/":                                          "write append PREFIX VALUE",
		"then\nappend o/ two words":                                "with double quotes",
		`{"then": [{"kind": "append", "value": "v"}]}`:             "prefix is missing",
		`{"then": [{"kind": "append", "prefix": "o/"}]}`:           "value is missing",
		`{"then": [{"kind": "append", "key": "o/", "value": ""}]}`: `no field "key"`,
	} {
		run(input).Fails(t, cli.ExitUsage, message)
	}
}
