//lint:file-ignore SA1019 This file tests a deprecated flag.

package process

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

func TestInitialShardsFlag(t *testing.T) {
	for _, test := range []struct {
		flags, variable string
		shards, code    int
		stderr          string
	}{
		{},
		{flags: "--init-alone"},
		{flags: "--init-alone --join 127.0.0.1:7400"},
		{flags: "--init-alone --join 127.0.0.1:7400 --advertise 127.0.0.2:7400", code: cli.ExitUsage, stderr: "from all nodes"},
		{flags: "--init-alone --join 127.0.0.1:7400,127.0.0.2:7400", code: cli.ExitUsage, stderr: "from all nodes"},
		{flags: "--initial-shards 8", shards: 8, stderr: "a supervisor that restarts this node after its disk was lost creates a second cluster"},
		{variable: "4", shards: 4, stderr: "(--initial-shards comes from KILORAFT_INITIAL_SHARDS)"},
		{flags: "--initial-shards 8 --join 127.0.0.1:1", shards: 8, stderr: "has no effect with --join"},
		{flags: "--initial-shards 0", code: cli.ExitUsage, stderr: "must be between 1 and"},
		{variable: "1000000", code: cli.ExitUsage, stderr: "KILORAFT_INITIAL_SHARDS"},
	} {
		c, r := startConfig(t, map[string]string{"KILORAFT_INITIAL_SHARDS": test.variable}, strings.Fields("--insecure --store d "+test.flags)...)
		if r.Code != test.code || c.InitialShards != test.shards || !strings.Contains(r.Stderr, test.stderr) || test.stderr == "" && r.Stderr != "" {
			t.Errorf("%+v: %+v with %d shards", test, r, c.InitialShards)
		}
	}
}
