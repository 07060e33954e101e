package keys

import (
	"context"
	"errors"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// An import that waits for a tenant's rate times out, and leaves an incomplete copy.
func TestImportIsExemptFromRates(t *testing.T) {
	clitest.Command{Commands: func(cc *cli.Context) []*cobra.Command {
		cc.OpenClient = func(_ context.Context, target connection.Target) (*client.Client, error) {
			if !target.ForBackup {
				t.Error("the client is charged to rates")
			}
			return nil, errors.New("no cluster")
		}
		return []*cobra.Command{ImportCommand(cc)}
	}}.Run(t, "import", "etcd", "--snapshot", "etcd.db").Fails(t, cli.ExitFailed, "no cluster")
}

func TestTheCommandThatResumesAnImportNamesTheClusterOfItsContext(t *testing.T) {
	m := &etcdImport{Context: new(cli.Context), snapshot: "etcd.db"}
	m.Global.Endpoints, m.Global.EndpointsSaved = []string{"staging:7400"}, true
	if got := m.resumeCommand(); got != "kiloraft import etcd --snapshot etcd.db --into staging:7400" {
		t.Error(got)
	}
}
