package keys

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestDryRunVariable(t *testing.T) {
	for _, test := range []struct {
		value, flag string
		code        int
		deleted     bool
	}{
		{value: "true"},
		{value: "false", deleted: true},
		{value: "", deleted: true},
		{value: "true", flag: "--dry-run=false", deleted: true},
		{value: "yes please", code: cli.ExitUsage},
	} {
		c := clitest.Command{Store: clitest.NewStore()}
		c.Run(t, "kv", "put", "a", "v").Succeeds(t, "revision")
		c.Env = map[string]string{"KILORAFT_DRY_RUN": test.value}
		r := c.Run(t, strings.Fields("kv del-range a b "+test.flag)...)
		deleted := c.Run(t, "kv", "get", "a").Code != cli.ExitDone
		if r.Code != test.code || deleted != test.deleted || (r.Code == cli.ExitDone && strings.Contains(r.Stderr, "KILORAFT")) {
			t.Errorf("%+v: %+v, deleted %v", test, r, deleted)
		}
	}
}

func TestDryRunVariableAllowsOnlyABatchThatReads(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore(), Env: map[string]string{"KILORAFT_DRY_RUN": "true"}}
	for _, c.Stdin = range []string{"then\nput a v", "then\nadd a 1", "then\ndelete a", "then\ndel-range a .. b",
		"if\na present\nthen\nget a\nelse\nput a v"} {
		c.Run(t, "txn").Fails(t, cli.ExitUsage, "KILORAFT_DRY_RUN is set")
	}
	c.Stdin = "then\nget a\nscan a .. b"
	c.Run(t, "txn").Succeeds(t, "get a absent")
}

func TestHelpShowsTheDryRunVariable(t *testing.T) {
	r := (&clitest.Command{}).Run(t, "kv", "del-range", "--help")
	if help := strings.Join(strings.Fields(r.Stdout), " "); !strings.Contains(help, "--dry-run have environment variables") {
		t.Errorf("%+v", r)
	}
}
