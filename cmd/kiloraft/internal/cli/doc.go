// Package cli is what all commands have in common: the Context of a run, flags, help, errors and exit codes.
//
// A command is a function that takes a Context and returns a cobra.Command:
//
//	func listCommand(cc *cli.Context) *cobra.Command {
//		return &cobra.Command{
//			Use: "list", Short: "List the nodes", Args: cli.NoArguments,
//			RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
//				...
//				return cc.Print(record, writeText)
//			}),
//		}
//	}
//
// A flag with one of pflag's numeric types reads the forms of package input by itself. It accepts "/s" if its help says
// "per second", and "%" if its help says "percent". An argument is read with ParseID or with package input.
//
// A command that changes something has --dry-run (AddDryRunFlag), or is rejected while KILORAFT_DRY_RUN is true. Pass
// a command that changes nothing to ReadOnly.
//
// The flags of all commands are set when RunE begins, not earlier. A command does not print its error: it
// returns it, and Context.Run prints one line and chooses the exit code. Usagef reports a wrong command line.
package cli
