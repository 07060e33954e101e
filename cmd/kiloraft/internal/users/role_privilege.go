package users

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
)

// privilegeChange is the output of a grant or a revocation.
type privilegeChange struct {
	subject
	Privilege  string   `json:"privilege"`
	Changed    bool     `json:"changed"`
	Privileges []string `json:"privileges"` // that the role has now
}

func roleGrantPrivilegeCommand(cc *cli.Context) *cobra.Command {
	return withPrivilege(cc, &cobra.Command{
		Use:   "grant-privilege ROLE PRIVILEGE",
		Short: "Grant a role the privilege to monitor, operate or back up the cluster",
		Long: "Grant a role a privilege, so that its users need neither the root role nor an admin certificate. " +
			"Privileges apply while authentication is enabled. PRIVILEGE is one of the following:\n\n" +
			"monitor allows status, doctor, top, the lists of the cluster's state, debug bundle and the console. " +
			"Keys that the user may not read are hidden.\n\n" +
			"operate includes monitor, and allows changes to nodes, shards, placement, settings, limits and " +
			"upgrades.\n\n" +
			"backup allows backup run. Its users can read all keys and all password hashes.",
		Example: `  kiloraft role grant-privilege oncall monitor
  kiloraft role grant-privilege backups backup -o json`,
	}, pb.AdminClient.GrantPrivilege, func(r privilegeChange) string {
		if !r.Changed {
			return "role %q already has the privilege %s"
		}
		if r.Privilege == "backup" {
			return "role %q has the privilege %s; its users can read all keys and all password hashes"
		}
		return "role %q has the privilege %s"
	})
}

func roleRevokePrivilegeCommand(cc *cli.Context) *cobra.Command {
	return withPrivilege(cc, &cobra.Command{
		Use:   "revoke-privilege ROLE PRIVILEGE",
		Short: "Revoke a privilege from a role",
		Long: "Revoke the privilege monitor, operate or backup from a role. " + revocationHelp +
			" Operations that the role's users have started keep running; see `kiloraft ops list`.",
		Example: `  kiloraft role revoke-privilege oncall operate
  kiloraft role revoke-privilege backups backup -o json`,
	}, pb.AdminClient.RevokePrivilege, func(r privilegeChange) string {
		text := "role %q no longer has the privilege %s"
		if !r.Changed {
			text = "role %q was not granted the privilege %s"
		}
		if r.Privilege == "monitor" && slices.Contains(r.Privileges, "operate") {
			text += ", but it has operate, which includes monitor"
		}
		return text
	})
}

type privilegeMethod = func(pb.AdminClient, context.Context, *pb.PrivilegeRequest, ...grpc.CallOption) (
	*pb.PrivilegeResponse, error)

// withPrivilege completes a command that calls a method. formatOf returns its line, for the role and the privilege.
func withPrivilege(
	cc *cli.Context, cmd *cobra.Command, method privilegeMethod, formatOf func(privilegeChange) string,
) *cobra.Command {
	cmd.Args = cli.ArgumentNames(2, roleArgument, "PRIVILEGE")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		role, err := cli.ParseName(roleArgument, args[0])
		if err != nil {
			return err
		}
		parsed, err := syntax.ParsePrivilege(args[1])
		if err != nil {
			return cli.Usagef("PRIVILEGE %v", err)
		}
		privilege := parsed.Names()[0]
		return run(cmd.Context(), cc, subject{Role: role}, func(ctx context.Context, c *connection.Conn, s subject) error {
			response, err := connection.CallAdmin(ctx, c, method, &pb.PrivilegeRequest{Role: role, Privilege: privilege})
			if err != nil {
				return err
			}
			r := privilegeChange{s, privilege, response.Changed, append([]string{}, response.Privileges...)}
			return cc.PrintLine(r, formatOf(r), role, privilege)
		})
	}
	return cmd
}

// addPrivileges completes roles with their privileges. A node that does not know the call has none.
func addPrivileges(ctx context.Context, c *connection.Conn, roles []roleRecord) error {
	list := func(ctx context.Context, conn *grpc.ClientConn) (*pb.ListPrivilegesResponse, error) {
		return pb.NewDiagnosisClient(conn).ListPrivileges(ctx, &pb.ListPrivilegesRequest{})
	}
	response, err := connection.CallAnyEndpoint(ctx, c, list)
	if err != nil && status.Code(err) != codes.Unimplemented {
		return err
	}
	byRole := map[string][]string{auth.Root: auth.AllPrivileges.Names()}
	for _, r := range response.GetRoles() {
		byRole[r.Role] = r.Privileges
	}
	for i := range roles {
		roles[i].Privileges = append([]string{}, byRole[roles[i].Role]...)
	}
	return nil
}
