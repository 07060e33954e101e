package process

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/server"
)

// Commands returns `demo`, `start`, `init` and `etcd`. `start` and `etcd` run their node with runServer.
func Commands(cc *cli.Context, runServer func(context.Context, server.Config) error) []*cobra.Command {
	return []*cobra.Command{demoCommand(cc), startCommand(cc, runServer, afterCollections), initCommand(cc),
		etcdCommand(cc, runServer)}
}

// CertCommand returns `cert`.
func CertCommand(cc *cli.Context) *cobra.Command {
	return cli.Group("cert", "Create, list and revoke certificates for mutual TLS (mTLS)",
		certCreateCACommand(cc), certCreateNodeCommand(cc), certCreateClientCommand(cc),
		cli.ReadOnly(certStatusCommand(cc)), certRevokeCommand(cc))
}
