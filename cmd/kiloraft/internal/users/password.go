package users

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
)

const newPasswordHelp = "On a terminal, the command prompts for the password twice without echoing it. In a " +
	"script, supply the password on standard input or in a file. Passwords are limited to 72 bytes. The --password " +
	"flag does not set the new password; it authenticates the --user who runs the command."

// newPassword is where the password comes from that a command sets.
type newPassword struct{ text, file string }

func (p *newPassword) addFlags(cc *cli.Context, cmd *cobra.Command) {
	f := cmd.Flags()
	f.Var(cc.PathFlag(&p.file), "new-user-password-file", "read the new password from `FILE`")
	f.Var(cli.SecretFlag(&p.text), "new-user-password",
		"new `PASSWORD` for the user; this flag is visible to other users of the machine")
	// etcdctl needs --interactive=false to read standard input.
	f.Bool("interactive", true, "")
	f.Lookup("interactive").Hidden = true
}

// inFlag reports whether a flag gives the password, even an empty one.
func (p *newPassword) inFlag(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("new-user-password") || cmd.Flags().Changed("new-user-password-file")
}

// read returns the new password of a user.
func (p *newPassword) read(cc *cli.Context, cmd *cobra.Command, user string) (password string, err error) {
	inText, inFile := p.text != "" || cmd.Flags().Changed("new-user-password"), cmd.Flags().Changed("new-user-password-file")
	switch {
	case inText && inFile:
		return "", cli.Usagef("pass --new-user-password or --new-user-password-file, not both")
	case inText:
		password, err = cli.CheckPassword(p.text)
	case inFile:
		if password, err = cc.ReadPassword(p.file); err != nil {
			err = fmt.Errorf("--new-user-password-file: %w", err)
		}
	case cc.IsTerminal(cc.Stdin):
		password, err = askTwice(cc, user)
	default:
		if password, err = cc.ReadPassword("-"); err != nil {
			err = cli.Usagef("standard input: %v; the new password comes from there or from --new-user-password-file, not from --password", err)
		}
	}
	if len(password) > syntax.PasswordBytesMax {
		return "", cli.Usagef("the password has %d bytes, the limit is %d", len(password), syntax.PasswordBytesMax)
	}
	return password, err
}

func askTwice(cc *cli.Context, user string) (string, error) {
	password, err := cc.AskForPassword(fmt.Sprintf("New password for %q", user))
	if err != nil {
		return "", err
	}
	again, err := cc.AskForPassword("Confirm the password")
	if err == nil && again != password {
		err = errors.New("the two passwords differ; nothing was changed")
	}
	return password, err
}

// userAlone checks the arguments of a command that sets a password. Its error does not show a second one, which may be the password.
func userAlone(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return cli.Usagef("USER is the only argument; supply the password at the prompt, " +
			"on standard input or with --new-user-password-file")
	}
	return cli.ArgumentNames(1, userArgument)(cmd, args)
}
