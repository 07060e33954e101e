package commands

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

// readOnly has the commands without --dry-run that begin while KILORAFT_DRY_RUN is true. `txn` and `etcd` decide for
// themselves, and have tests of their own.
var readOnly = []string{"version", "help", "status", "doctor", "top", "usage", "watch", "txn", "etcd",
	"kv get", "kv scan", "kv ls", "kv history", "lease list", "lease show", "node list", "node show",
	"shard list", "shard show", "ops list", "ops show", "placement pins", "placement explain",
	"config export",
	"settings list", "settings get", "limit list", "upgrade status", "user list", "user show", "role list", "role show",
	"auth status", "backup list", "backup verify", "standby status", "standby verify", "context list",
	"cert status",
	"debug key", "debug bundle", "completion bash", "completion zsh", "completion fish", "completion powershell"}

// stubbedCommands returns all commands, each of which only says that it has begun, and with which --dry-run.
func stubbedCommands(cc *cli.Context) []*cobra.Command {
	all := All(cc, nil)
	for queue := slices.Clone(all); len(queue) > 0; queue = queue[1:] {
		queue = append(queue, queue[0].Commands()...)
		queue[0].RunE = func(cmd *cobra.Command, _ []string) error {
			if f := cmd.Flags().Lookup("dry-run"); f != nil {
				return fmt.Errorf("begun with --dry-run=%v", f.Value)
			}
			return errors.New("begun")
		}
	}
	return all
}

func TestEveryCommandHonoursTheDryRunVariable(t *testing.T) {
	paths := runnableCommands(t)
	for _, path := range readOnly {
		if !slices.Contains(paths, path) {
			t.Errorf("%q is not a runnable command", path)
		}
	}
	for _, path := range paths {
		t.Run(path, func(t *testing.T) {
			run := func(value string) clitest.Result {
				c := clitest.Command{Commands: stubbedCommands, Env: map[string]string{"KILORAFT_DRY_RUN": value}}
				return c.Run(t, strings.Fields(path+" "+arguments[path])...)
			}
			off, on := run("false"), run("true")
			switch {
			case slices.Contains(readOnly, path):
				if on.Code == cli.ExitUsage || on.Stderr != off.Stderr {
					t.Errorf("with the variable: %s, without: %s", on.Stderr, off.Stderr)
				}
			case strings.Contains(off.Stderr, "begun with --dry-run=false"):
				on.Fails(t, cli.ExitFailed, "begun with --dry-run=true")
			default:
				off.Fails(t, cli.ExitFailed, "begun")
				on.Fails(t, cli.ExitUsage, "KILORAFT_DRY_RUN is set", "nothing was changed")
				run("ture").Fails(t, cli.ExitUsage, "KILORAFT_DRY_RUN must be true or false")
			}
		})
	}
}

func TestTheDryRunVariableAllowsOnlyTheCheckOfAMember(t *testing.T) {
	t.Chdir(t.TempDir())
	c := clitest.Command{Env: map[string]string{"KILORAFT_DRY_RUN": "true"}}
	c.Run(t, "etcd").Fails(t, cli.ExitUsage, "KILORAFT_DRY_RUN is set")
	c.Run(t, "etcd", "--check").Succeeds(t, "ok")
	c.Run(t, "etcd", "--version").Succeeds(t, "etcd Version")
	if files, err := os.ReadDir("."); err != nil || len(files) > 0 {
		t.Errorf("the directory has %v, %v", files, err)
	}
}
