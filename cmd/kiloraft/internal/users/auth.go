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
		Short: "Require a user for every call",
		Long: "Switch authentication on: every call then needs a user with the right to it. The user root must exist and have the role root. " +
			"All nodes must answer; if one does not, bring it back or decommission it, and repeat the command.\n\n" +
			"Add the users of running programs first. With authentication on, " + certificatesWarning + ".",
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
		Short: "Give every client all keys again",
		Long:  "Switch authentication off: every client that a port admits may then read and write all keys. Users and roles stay, and all tokens end.",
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
		Short: "Show whether authentication is on",
		Long:  "Show whether authentication is on, and the revision of users and roles, which grows with each change. It needs no user.",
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
