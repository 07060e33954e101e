package users

import (
	"cmp"
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

// userRecord is a user as JSON.
type userRecord struct {
	User  string   `json:"user"`
	Roles []string `json:"roles"`
}

func readUser(ctx context.Context, c *connection.Conn, name string) (userRecord, error) {
	r, err := connection.ReadAuth(ctx, c, etcdpb.AuthClient.UserGet, &etcdpb.AuthUserGetRequest{Name: name})
	return userRecord{User: name, Roles: append([]string{}, r.GetRoles()...)}, err
}

func userAddCommand(cc *cli.Context) *cobra.Command {
	var password newPassword
	cmd := &cobra.Command{
		Use:   "add USER[:PASSWORD]",
		Short: "Add a user",
		Long: "Add a user. The user has no permissions until you grant a role with `kiloraft user grant-role`.\n\n" +
			newPasswordHelp +
			"\n\n" +
			"A user created with --no-password authenticates with a client certificate whose common name (CN) is " +
			"USER. USER can contain a colon only if you pass --no-password, --new-user-password or " +
			"--new-user-password-file.",
		Example: `  kiloraft user add alice
  kiloraft user add app --no-password`,
		Args: userAlone,
	}
	noPassword := cmd.Flags().Bool("no-password", false,
		"create a user who can never have a password and authenticates with a client certificate")
	password.addFlags(cc, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		text := args[0]
		switch inFlag := password.inFlag(cmd); {
		case inFlag && *noPassword:
			return cli.Usagef("pass a password or --no-password, not both")
		case !inFlag && !*noPassword:
			text, password.text, _ = strings.Cut(text, ":")
		}
		name, err := cli.ParseName(userArgument, text)
		if err != nil {
			return err
		}
		return run(cmd.Context(), cc, subject{User: name}, func(ctx context.Context, c *connection.Conn, s subject) (err error) {
			q := &etcdpb.AuthUserAddRequest{Name: s.User, Options: &authpb.UserAddOptions{NoPassword: *noPassword}}
			if !*noPassword {
				if q.Password, err = password.read(cc, cmd, s.User); err != nil {
					return err
				}
			}
			if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.UserAdd, q); err != nil {
				return err
			}
			return cc.PrintLine(s, "added user %q, without a role", s.User)
		})
	}
	return cmd
}

func userPasswdCommand(cc *cli.Context) *cobra.Command {
	var password newPassword
	cmd := &cobra.Command{
		Use:   "passwd USER",
		Short: "Change a user's password",
		Long: "Change a user's password. This invalidates the user's tokens and cancels any open requests that use " +
			"them. A user created with --no-password cannot be given a password.\n\n" + newPasswordHelp,
		Example: `  kiloraft user passwd alice
  kiloraft user passwd alice --new-user-password-file alice.txt --user root`,
	}
	password.addFlags(cc, cmd)
	withArguments(cc, cmd, func(ctx context.Context, c *connection.Conn, s subject) (err error) {
		if _, err := readUser(ctx, c, s.User); err != nil { // before anybody types
			return err
		}
		q := &etcdpb.AuthUserChangePasswordRequest{Name: s.User}
		if q.Password, err = password.read(cc, cmd, s.User); err != nil {
			return err
		}
		if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.UserChangePassword, q); err != nil {
			return err
		}
		return cc.PrintLine(s, "changed the password of user %q", s.User)
	}, userArgument)
	cmd.Args = userAlone
	return cmd
}

func userDeleteCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "delete USER",
		Short: "Delete a user",
		Long: "Delete a user. This invalidates the user's tokens and cancels the user's open requests. No keys " +
			"are deleted, and leases expire as usual.",
		Example: `  kiloraft user delete alice
  kiloraft user delete alice --user root`,
	}, func(ctx context.Context, c *connection.Conn, s subject) error {
		if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.UserDelete, &etcdpb.AuthUserDeleteRequest{Name: s.User}); err != nil {
			return err
		}
		return cc.PrintLine(s, "deleted user %q", s.User)
	}, userArgument)
}

func userListCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "list",
		Short: "List all users and their roles",
		Example: `  kiloraft user list
  kiloraft user list -o json`,
	}, func(ctx context.Context, c *connection.Conn, _ subject) error {
		list, err := connection.ReadAuth(ctx, c, etcdpb.AuthClient.UserList, &etcdpb.AuthUserListRequest{})
		if err != nil {
			return err
		}
		records, err := readEach(ctx, c, list.Users, readUser, rpctypes.ErrGRPCUserNotFound)
		if err != nil {
			return err
		}
		return cc.Print(records, func(w io.Writer) error {
			return output.WriteTable(w, []string{"USER", "ROLES"}, output.ConvertAll(records, func(u userRecord) []string {
				return []string{visible(u.User), cmp.Or(strings.Join(output.ConvertAll(u.Roles, visible), ", "), "none")}
			}))
		})
	})
}

func userShowCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show USER",
		Aliases: []string{"get"},
		Short:   "Show a user's roles and their permissions",
		Long:    "Show a user's roles and their permissions. Users can view their own details.",
		Example: `  kiloraft user show alice
  kiloraft user show alice -o json`,
	}
	cmd.Flags().Bool("detail", true, "") // etcdctl needs it to show permissions
	cmd.Flags().Lookup("detail").Hidden = true
	return withArguments(cc, cmd, func(ctx context.Context, c *connection.Conn, s subject) error {
		user, err := readUser(ctx, c, s.User)
		if err != nil {
			return err
		}
		roles, err := readEach(ctx, c, user.Roles, readRole, rpctypes.ErrGRPCRoleNotFound)
		if err == nil {
			err = addPrivileges(ctx, c, roles)
		}
		if err != nil {
			return err
		}
		record := struct {
			userRecord
			RoleDetails []roleRecord `json:"role_details"`
		}{user, roles}
		if len(roles) == 0 {
			return cc.PrintLine(record, "user %q has no role; grant one with `kiloraft user grant-role`", s.User)
		}
		return cc.Print(record, func(w io.Writer) error { return writeRoleTable(w, roles) })
	}, userArgument)
}

func userGrantRoleCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "grant-role USER ROLE",
		Short: "Grant a role to a user",
		Long:  "Grant a role to a user. The built-in root role can access all keys and manage users and roles.",
		Example: `  kiloraft user grant-role alice reader
  kiloraft user grant-role root root`,
	}, func(ctx context.Context, c *connection.Conn, s subject) error {
		if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.UserGrantRole, &etcdpb.AuthUserGrantRoleRequest{User: s.User, Role: s.Role}); err != nil {
			return err
		}
		return cc.PrintLine(s, "user %q has the role %q", s.User, s.Role)
	}, userArgument, roleArgument)
}

func userRevokeRoleCommand(cc *cli.Context) *cobra.Command {
	return withArguments(cc, &cobra.Command{
		Use:   "revoke-role USER ROLE",
		Short: "Revoke a role from a user",
		Long:  "Revoke a role from a user. " + revocationHelp,
		Example: `  kiloraft user revoke-role alice reader
  kiloraft user revoke-role alice reader --user root`,
	}, func(ctx context.Context, c *connection.Conn, s subject) error {
		if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.UserRevokeRole, &etcdpb.AuthUserRevokeRoleRequest{Name: s.User, Role: s.Role}); err != nil {
			return err
		}
		return cc.PrintLine(s, "took the role %q from user %q", s.Role, s.User)
	}, userArgument, roleArgument)
}
