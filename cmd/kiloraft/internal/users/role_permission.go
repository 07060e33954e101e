package users

import (
	"bytes"
	"context"
	"strings"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/shard"
)

// zeroByte is the first of all keys. As the end of a permission it means that there is no end.
var zeroByte = []byte{0}

var rootPermission = &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: zeroByte, RangeEnd: zeroByte}

// permissionRecord is a permission as JSON. Its keys are written as commands take them.
type permissionRecord struct {
	Access string `json:"access,omitempty"` // "read", "write" or "readwrite"; a revocation has none
	Kind   string `json:"kind"`             // "key", "prefix", "range", "from-key" or "all"
	Key    string `json:"key"`
	End    string `json:"end,omitempty"` // of a range; it is not part of it
}

func newPermissionRecord(p *authpb.Permission) permissionRecord {
	r := permissionRecord{Access: strings.ToLower(p.PermType.String()), Key: shard.FormatUserKey(p.Key)}
	switch endless := bytes.Equal(p.RangeEnd, zeroByte); {
	case len(p.RangeEnd) == 0:
		r.Kind = "key"
	case endless && bytes.Compare(p.Key, zeroByte) <= 0:
		r.Kind, r.Key = "all", ""
	case endless:
		r.Kind = "from-key"
	case bytes.Equal(p.RangeEnd, client.PrefixEnd(p.Key)):
		r.Kind = "prefix"
	default:
		r.Kind, r.End = "range", shard.FormatUserKey(p.RangeEnd)
	}
	return r
}

// text returns the keys in words.
func (r permissionRecord) text() string {
	key := `"` + r.Key + `"`
	switch r.Kind {
	case "key":
		return "the key " + key
	case "prefix":
		return "the keys with the prefix " + key
	case "from-key":
		return "the keys from " + key + " on"
	case "range":
		return "the keys from " + key + ` up to, but not including, "` + r.End + `"`
	}
	return "all keys"
}

// permissionChange is the output of a grant or a revocation.
type permissionChange struct {
	subject
	permissionRecord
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
func (f *keysFlags) parse(args []string) (p *authpb.Permission, err error) {
	p = &authpb.Permission{}
	if p.Key, err = cli.ParseKey(args[0]); err != nil {
		return nil, err
	}
	hasEnd := len(args) > 1
	switch {
	case f.prefix && f.fromKey || hasEnd && (f.prefix || f.fromKey):
		return nil, cli.Usagef("pass END, --prefix or --from-key, but only one of them")
	case hasEnd && args[1] == "":
		return nil, cli.Usagef("END is empty; is a variable not set? For all keys from KEY on, pass --from-key")
	case hasEnd:
		if p.RangeEnd, err = cli.ParseKey(args[1]); err != nil {
			return nil, err
		}
	case f.prefix && len(client.PrefixEnd(p.Key)) > 0:
		p.RangeEnd = client.PrefixEnd(p.Key)
	case f.prefix || f.fromKey:
		p.RangeEnd = zeroByte
	case len(p.Key) == 0:
		return nil, cli.Usagef("KEY is empty; is a variable not set? For all keys, pass --prefix ''")
	}
	if len(p.Key) == 0 {
		p.Key = zeroByte
	}
	if hasEnd && !bytes.Equal(p.RangeEnd, zeroByte) && bytes.Compare(p.Key, p.RangeEnd) >= 0 {
		return nil, cli.Usagef("the range is empty: END must be after KEY")
	}
	return p, nil
}

// parseAccess also takes read-write, read_write, rw and the like.
func parseAccess(text string) (authpb.Permission_Type, error) {
	switch strings.NewReplacer("-", "", "_", "", ",", "", "+", "", "/", "").Replace(strings.ToLower(input.Clean(text))) {
	case "read", "readonly", "r", "ro":
		return authpb.Permission_READ, nil
	case "write", "writeonly", "w":
		return authpb.Permission_WRITE, nil
	case "readwrite", "rw":
		return authpb.Permission_READWRITE, nil
	}
	return 0, cli.Usagef("ACCESS: it is %q and must be read, write or readwrite", text)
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
			if p.PermType, err = parseAccess(args[1]); err != nil {
				return err
			}
			return run(cmd.Context(), cc, subject{Role: role}, func(ctx context.Context, c *connection.Conn, s subject) error {
				if err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.RoleGrantPermission, &etcdpb.AuthRoleGrantPermissionRequest{Name: role, Perm: p}); err != nil {
					return err
				}
				r := newPermissionRecord(p)
				return cc.PrintLine(permissionChange{s, r}, "role %q may %s %s", role, strings.Replace(r.Access, "readwrite", "read and write", 1), r.text())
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
			r := newPermissionRecord(p)
			r.Access = ""
			return run(cmd.Context(), cc, subject{Role: role}, func(ctx context.Context, c *connection.Conn, s subject) error {
				q := &etcdpb.AuthRoleRevokePermissionRequest{Role: role, Key: p.Key, RangeEnd: p.RangeEnd}
				switch err := connection.ChangeAuth(ctx, c, etcdpb.AuthClient.RoleRevokePermission, q); {
				case is(err, rpctypes.ErrGRPCPermissionNotGranted):
					return cli.NotFoundf("role %q has no permission for exactly %s; `kiloraft role show` shows those that it has", role, r.text())
				case err != nil:
					return err
				}
				return cc.PrintLine(permissionChange{s, r}, "took the permission for %s from role %q", r.text(), role)
			})
		},
	}
	keys.addTo(cmd)
	return cmd
}
