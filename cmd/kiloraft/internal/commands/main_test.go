package commands

import (
	"context"
	"errors"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/server"
)

func TestMain(m *testing.M) {
	clitest.Main(m, func(cc *cli.Context) []*cobra.Command {
		return All(cc, func(context.Context, server.Config) error { return errors.New("a server was started") })
	})
}
