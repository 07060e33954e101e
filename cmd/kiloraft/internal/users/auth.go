package users

import (
	"context"

	"github.com/spf13/cobra"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// authRecord is the state of authentication as JSON.
type authRecord struct {
	Enabled  bool    `json:"enabled"`
	Revision *uint64 `json:"revision,omitempty"` // of users and roles; only `auth status` has it
}

const (
	certificatesWarning = "a client certificate has only the rights of the user with its common name, and none if there is no such user; " +
		"`kiloraft user add NAME --no-password` adds one. Admin certificates keep all rights"
	insecureWarning = "without certificates a password protects against mistakes only: whoever reaches a node of --insecure can act as " +
		"an admin or as a node"
)

func authEnableCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "enable",
		Short: "Enable authentication",
		Long: "Enable authentication and role-based access control (RBAC). Every request must then come from a " +
			"user with the required permissions. The root user must already exist and have the root role. All " +
			"nodes must be reachable. If a node is not, bring it back online or decommission it, and then " +
			"retry.\n\n" +
			"Create users for your running applications first. Once authentication is enabled, " +
			certificatesWarning + ".",
		Example: `  kiloraft user add root && kiloraft user grant-role root root && kiloraft auth enable
  kiloraft auth enable -o json`,
	}, func(ctx context.Context, c *connection.Conn, _ subject) error {
		if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.AuthEnable, &etcdpb.AuthEnableRequest{}); err != nil {
			return err
		}
		warning := certificatesWarning
		if c.CertsDir == "" {
			warning = insecureWarning
		}
		cc.PrintMessage("kiloraft: warning: %s", warning)
		return cc.PrintLine(authRecord{Enabled: true}, "authentication is on, on all nodes; commands take --user")
	})
}

func authDisableCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "disable",
		Short: "Disable authentication",
		Long: "Disable authentication. Any client that is allowed to connect can then read and write all keys. " +
			"Users and roles are kept, but all tokens are invalidated.",
		Example: `  kiloraft auth disable --user root
  kiloraft auth disable --user root --password-file root.txt -o json`,
	}, func(ctx context.Context, c *connection.Conn, _ subject) error {
		if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.AuthDisable, &etcdpb.AuthDisableRequest{}); err != nil {
			return err
		}
		return cc.PrintLine(authRecord{}, "authentication is off; users and roles stay, and every client may read and write all keys")
	})
}

func authStatusCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "status",
		Short: "Show whether authentication is enabled",
		Long: "Show whether authentication is enabled, along with the auth revision, which increases with every " +
			"change to users or roles. You do not need to authenticate as a user to run this command.",
		Example: `  kiloraft auth status
  kiloraft auth status -o json`,
	}, func(ctx context.Context, c *connection.Conn, _ subject) error {
		r, err := connection.ReadAuth(ctx, c, etcdpb.AuthClient.AuthStatus, &etcdpb.AuthStatusRequest{})
		if err != nil {
			return err
		}
		state := "off"
		if r.Enabled {
			state = "on"
		}
		return cc.PrintLine(authRecord{r.Enabled, &r.AuthRevision}, "authentication is %s; users and roles are at revision %d", state, r.AuthRevision)
	})
}
