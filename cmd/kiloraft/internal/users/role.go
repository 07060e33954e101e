package users

import (
	"context"
	"io"

	"github.com/spf13/cobra"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
)

// roleRecord is a role as JSON.
type roleRecord struct {
	Role        string              `json:"role"`
	Permissions []syntax.Permission `json:"permissions"`
	Privileges  []string            `json:"privileges"` // see addPrivileges
}

func readRole(ctx context.Context, c *connection.Conn, name string) (roleRecord, error) {
	r, err := connection.ReadAuth(ctx, c, etcdpb.AuthClient.RoleGet, &etcdpb.AuthRoleGetRequest{Role: name})
	if name == auth.Root && (err == nil || is(err, rpctypes.ErrGRPCRoleNotFound)) { // it has all keys, even if nobody has added it
		return roleRecord{Role: name, Permissions: []syntax.Permission{syntax.PermissionOf(rootPermission)}}, nil
	}
	return roleRecord{Role: name, Permissions: output.ConvertAll(r.GetPerm(), syntax.PermissionOf)}, err
}

func writeRoleTable(w io.Writer, roles []roleRecord) error {
	var rows [][]string
	for _, r := range roles {
		if len(r.Permissions)+len(r.Privileges) == 0 {
			rows = append(rows, []string{visible(r.Role), "none"})
		}
		for _, p := range r.Permissions {
			rows = append(rows, []string{visible(r.Role), p.Access, p.Text()})
		}
		for _, privilege := range r.Privileges {
			rows = append(rows, []string{visible(r.Role), privilege, "(a privilege for the cluster)"})
		}
	}
	return output.WriteTable(w, []string{"ROLE", "ACCESS", "KEYS"}, rows)
}

func roleAddCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "add ROLE",
		Short: "Add a role",
		Long:  "Add a role. The role has no permissions until you grant them with `kiloraft role grant-permission`.",
		Example: `  kiloraft role add reader
  kiloraft role add reader --user root`,
	}, func(ctx context.Context, c *connection.Conn, s subject) error {
		if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.RoleAdd, &etcdpb.AuthRoleAddRequest{Name: s.Role}); err != nil {
			return err
		}
		return cc.PrintLine(s, "added role %q", s.Role)
	}, roleArgument)
}

func roleDeleteCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "delete ROLE",
		Short: "Delete a role",
		Long:  "Delete a role and revoke it from all users. " + revocationHelp,
		Example: `  kiloraft role delete reader
  kiloraft role delete reader --user root`,
	}, func(ctx context.Context, c *connection.Conn, s subject) error {
		if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.RoleDelete, &etcdpb.AuthRoleDeleteRequest{Role: s.Role}); err != nil {
			return err
		}
		return cc.PrintLine(s, "deleted role %q", s.Role)
	}, roleArgument)
}

func roleListCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "list",
		Short: "List all roles, with their permissions and privileges",
		Example: `  kiloraft role list
  kiloraft role list -o json`,
	}, func(ctx context.Context, c *connection.Conn, _ subject) error {
		list, err := connection.ReadAuth(ctx, c, etcdpb.AuthClient.RoleList, &etcdpb.AuthRoleListRequest{})
		if err != nil {
			return err
		}
		roles, err := readEach(ctx, c, list.Roles, readRole, rpctypes.ErrGRPCRoleNotFound)
		if err == nil {
			err = addPrivileges(ctx, c, roles)
		}
		if err != nil {
			return err
		}
		return cc.Print(roles, func(w io.Writer) error { return writeRoleTable(w, roles) })
	})
}

func roleShowCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:     "show ROLE",
		Aliases: []string{"get"},
		Short:   "Show a role's permissions and privileges",
		Long:    "Show a role's permissions and privileges. Users can view the roles that they have been granted.",
		Example: `  kiloraft role show reader
  kiloraft role show reader -o json`,
	}, func(ctx context.Context, c *connection.Conn, s subject) error {
		role, err := readRole(ctx, c, s.Role)
		if err != nil {
			return err
		}
		roles := []roleRecord{role}
		if err := addPrivileges(ctx, c, roles); err != nil {
			return err
		}
		return cc.Print(roles[0], func(w io.Writer) error { return writeRoleTable(w, roles) })
	}, roleArgument)
}
