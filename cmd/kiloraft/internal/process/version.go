package process

import (
	"runtime"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// VersionCommand returns `version`.
func VersionCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the Kiloraft version",
		Example: `  kiloraft version
  kiloraft version -o json`,
		Args: cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			b := cc.Build
			record := struct {
				Version string `json:"version"`
				Commit  string `json:"commit"`
				Go      string `json:"go"`
				OS      string `json:"os"`
				Arch    string `json:"arch"`
			}{b.Version, b.Commit, runtime.Version(), runtime.GOOS, runtime.GOARCH}
			return cc.PrintLine(record, "%s", b.Line())
		},
	}
	cli.IgnoreGlobalFlags(cmd, "endpoints", "certs-dir", "client", "user", "timeout")
	return cmd
}
