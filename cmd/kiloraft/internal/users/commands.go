package users

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/shard"
)

// Commands returns `user`, `role` and `auth`.
func Commands(cc *cli.Context) []*cobra.Command {
	return []*cobra.Command{
		cli.Group("user", "Manage users, their passwords and their roles",
			userAddCommand(cc), userDeleteCommand(cc), cli.ReadOnly(userListCommand(cc)),
			cli.ReadOnly(userShowCommand(cc)), userPasswdCommand(cc),
			userGrantRoleCommand(cc), userRevokeRoleCommand(cc)),
		cli.Group("role", "Manage roles, their key permissions and their privileges",
			roleAddCommand(cc), roleDeleteCommand(cc), cli.ReadOnly(roleListCommand(cc)),
			cli.ReadOnly(roleShowCommand(cc)), roleGrantPermissionCommand(cc), roleRevokePermissionCommand(cc),
			roleGrantPrivilegeCommand(cc), roleRevokePrivilegeCommand(cc)),
		cli.Group("auth", "Enable or disable authentication", authEnableCommand(cc), authDisableCommand(cc),
			cli.ReadOnly(authStatusCommand(cc))),
	}
}

// subject is the user and the role that a command names. As JSON it is the output of a change.
type subject struct {
	User string `json:"user,omitempty"`
	Role string `json:"role,omitempty"`
}

// The names of arguments that a subject has.
const (
	userArgument = "USER"
	roleArgument = "ROLE"
)

// action is what a command does on the cluster.
type action func(ctx context.Context, c *connection.Conn, s subject) error

// withArguments completes a command whose arguments are a user, a role, both or none.
func withArguments(cc *cli.Context, cmd *cobra.Command, do action, names ...string) *cobra.Command {
	cmd.Args = cli.ArgumentNames(len(names), names...)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var s subject
		for i, name := range names {
			field := map[string]*string{userArgument: &s.User, roleArgument: &s.Role}[name]
			if *field, err = cli.ParseName(name, args[i]); err != nil {
				return err
			}
		}
		return run(cmd.Context(), cc, s, do)
	}
	return cmd
}

// run runs an action, and explains its error. --timeout is for each call, because a person may have to type a password.
func run(ctx context.Context, cc *cli.Context, s subject, do action) error {
	c, err := cc.Dial()
	if err != nil {
		return err
	}
	defer c.Close()
	return explain(cc, s, do(ctx, c, s))
}

// readEach reads the users or roles of a list. It leaves out those that were deleted since, for which read fails with deleted.
func readEach[R any](ctx context.Context, c *connection.Conn, names []string, read func(context.Context, *connection.Conn, string) (R, error), deleted error) ([]R, error) {
	records := []R{}
	for _, name := range names {
		switch r, err := read(ctx, c, name); {
		case err == nil:
			records = append(records, r)
		case !is(err, deleted):
			return nil, err
		}
	}
	return records, nil
}

// visible returns a name for a table. Other clients may have put control characters into it.
func visible(name string) string { return shard.FormatUserKey([]byte(name)) }

const revocationHelp = "Once the command succeeds, every node enforces the change, even on watches that are " +
	"already open."
