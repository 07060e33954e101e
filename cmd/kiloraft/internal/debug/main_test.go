package debug

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
)

func TestMain(m *testing.M) {
	clitest.Main(m, func(cc *cli.Context) []*cobra.Command { return []*cobra.Command{Command(cc)} })
}
