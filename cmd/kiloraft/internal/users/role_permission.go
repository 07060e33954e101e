package users

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
)

var rootPermission = &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte{0}, RangeEnd: []byte{0}}

// permissionChange is the output of a grant or a revocation.
type permissionChange struct {
	subject
	syntax.Permission
}

const keysHelp = "A permission covers a single KEY, the range from KEY (inclusive) to END (exclusive), all keys " +
	"that start with KEY (--prefix), or all keys greater than or equal to KEY (--from-key). To cover all keys, use " +
	"--prefix ''."

// keysFlags say how a permission's KEY is meant.
type keysFlags struct{ prefix, fromKey bool }

func (f *keysFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.prefix, "prefix", false, "select all keys that start with KEY")
	cmd.Flags().BoolVar(&f.fromKey, "from-key", false, "select all keys greater than or equal to KEY")
}

// parse returns the keys of the arguments KEY [END], in etcd's notation.
func (f *keysFlags) parse(args []string) (*authpb.Permission, error) {
	keys, hasEnd := syntax.Permission{Kind: syntax.OneKey, Key: args[0]}, len(args) > 1
	switch {
	case f.prefix && f.fromKey || hasEnd && (f.prefix || f.fromKey):
		return nil, cli.Usagef("pass END, --prefix or --from-key, but only one of them")
	case hasEnd && args[1] == "":
		return nil, cli.Usagef("END is empty; is a variable not set? For all keys from KEY on, pass --from-key")
	case hasEnd:
		keys.Kind, keys.End = syntax.Range, args[1]
	case f.prefix:
		keys.Kind = syntax.Prefix
	case f.fromKey:
		keys.Kind = syntax.FromKey
	case keys.Key == "":
		return nil, cli.Usagef("KEY is empty; is a variable not set? For all keys, pass --prefix ''")
	}
	p, err := keys.Keys()
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	return p, nil
}

func roleGrantPermissionCommand(cc *cli.Context) *cobra.Command {
	var keys keysFlags
	cmd := &cobra.Command{
		Use:   "grant-permission ROLE ACCESS KEY [END | --prefix | --from-key]",
		Short: "Grant a role permission to read or write keys",
		Long: "Grant a role permission to read or write keys. ACCESS is read, write or readwrite. If the role " +
			"already has a permission for exactly the same keys, that permission is replaced.\n\n" +
			keysHelp + cli.KeyHelp,
		Example: `  kiloraft role grant-permission reader read --prefix app/
  kiloraft role grant-permission writer readwrite logs/2024 logs/2025`,
		Args: cli.ArgumentNames(3, roleArgument, "ACCESS", "KEY", "END"),
		RunE: func(cmd *cobra.Command, args []string) error {
			role, err := cli.ParseName(roleArgument, args[0])
			if err != nil {
				return err
			}
			p, err := keys.parse(args[2:])
			if err != nil {
				return err
			}
			if p.PermType, err = syntax.ParseAccess(args[1]); err != nil {
				return cli.Usagef("ACCESS: %v", err)
			}
			return run(cmd.Context(), cc, subject{Role: role}, func(ctx context.Context, c *connection.Conn, s subject) error {
				if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.RoleGrantPermission, &etcdpb.AuthRoleGrantPermissionRequest{Name: role, Perm: p}); err != nil {
					return err
				}
				r := syntax.PermissionOf(p)
				return cc.PrintLine(permissionChange{s, r}, "role %q may %s %s", role, strings.Replace(r.Access, "readwrite", "read and write", 1), r.Text())
			})
		},
	}
	keys.addTo(cmd)
	return cmd
}

func roleRevokePermissionCommand(cc *cli.Context) *cobra.Command {
	var keys keysFlags
	cmd := &cobra.Command{
		Use:   "revoke-permission ROLE KEY [END | --prefix | --from-key]",
		Short: "Revoke a permission from a role",
		Long: "Revoke a permission from a role. " + revocationHelp + " Specify the keys exactly as you did when " +
			"granting the permission. The role may still have access to them through another permission.\n\n" +
			keysHelp + cli.KeyHelp,
		Example: `  kiloraft role revoke-permission reader --prefix app/
  kiloraft role revoke-permission writer logs/2024 logs/2025`,
		Args: cli.ArgumentNames(2, roleArgument, "KEY", "END"),
		RunE: func(cmd *cobra.Command, args []string) error {
			role, err := cli.ParseName(roleArgument, args[0])
			if err != nil {
				return err
			}
			p, err := keys.parse(args[1:])
			if err != nil {
				return err
			}
			r := syntax.PermissionOf(p)
			r.Access = ""
			return run(cmd.Context(), cc, subject{Role: role}, func(ctx context.Context, c *connection.Conn, s subject) error {
				q := &etcdpb.AuthRoleRevokePermissionRequest{Role: role, Key: p.Key, RangeEnd: p.RangeEnd}
				switch err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.RoleRevokePermission, q); {
				case is(err, rpctypes.ErrGRPCPermissionNotGranted):
					return cli.NotFoundf("role %q has no permission for exactly %s; `kiloraft role show` shows those that it has", role, r.Text())
				case err != nil:
					return err
				}
				return cc.PrintLine(permissionChange{s, r}, "took the permission for %s from role %q", r.Text(), role)
			})
		},
	}
	keys.addTo(cmd)
	return cmd
}
