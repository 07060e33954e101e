package keys

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestDryRunVariable(t *testing.T) {
	const notice = "this is a dry run and changes nothing, because KILORAFT_DRY_RUN is set"
	for _, test := range []struct {
		value, flag     string
		code            int
		deleted, notice bool
	}{
		{value: "true", notice: true},
		{value: "false", deleted: true},
		{value: "", deleted: true},
		{value: "true", flag: "--dry-run=false", deleted: true},
		{value: "yes please", code: cli.ExitUsage},
	} {
		c := clitest.Command{Store: clitest.NewStore(), Env: map[string]string{"KILORAFT_DRY_RUN": test.value}}
		if r := c.Run(t, "kv", "put", "a", "v"); r.Code != cli.ExitDone || r.Stderr != "" {
			t.Errorf("a command without --dry-run: %+v", r)
		}
		r := c.Run(t, strings.Fields("kv del-range a b "+test.flag)...)
		deleted := c.Run(t, "kv", "get", "a").Code != cli.ExitDone
		if r.Code != test.code || deleted != test.deleted || strings.Contains(r.Stderr, notice) != test.notice {
			t.Errorf("%+v: %+v, deleted %v", test, r, deleted)
		}
	}
}

func TestIgnoredVariablesGetAWarning(t *testing.T) {
	c := clitest.Command{Store: clitest.NewStore(), Env: map[string]string{"KILORAFT_REVISION": "4", "KILORAFT_STORE": "for start", "KILORAFT_ANY_REPLICA": ""}}
	c.Run(t, "kv", "put", "a", "first")
	c.Run(t, "kv", "put", "a", "second")
	const warning = "kiloraft: warning: KILORAFT_REVISION is set and ignored; pass --revision, or unset the variable\n"
	c.Run(t, "kv", "get", "a").Is(t, cli.ExitDone, "second", warning)
	c.Run(t, "kv", "get", "a", "--revision", "4").Is(t, cli.ExitDone, "first", "")
	c.Env["KILORAFT_ENDPOINTS"] = "127.0.0.1:1"
	if r := c.Run(t, "import", "etcd"); r.Code != cli.ExitUsage || strings.Contains(r.Stderr, "ignored") {
		t.Errorf("a variable that the command reads for another flag: %+v", r)
	}
}
