package debug

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/bundle"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/words"
)

// bundleRecord is the JSON output of debug bundle.
type bundleRecord struct {
	File    string   `json:"file"`
	Files   []string `json:"files"`
	Missing []string `json:"missing"` // each with the reason
}

func debugBundleCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bundle [FILE]",
		Short: "Collect diagnostics for a bug report in a ZIP file",
		Long: "Collect diagnostics for a bug report in a ZIP file. The bundle contains the cluster status, doctor " +
			"findings, settings, limits, operations, the last hour of cluster history, and each node's metrics and " +
			"profiles. Anything that cannot be collected is listed as missing.\n\n" +
			"The bundle includes node addresses, but no values, passwords, tokens or logs. By default, keys and " +
			"the names of tenants and callers are replaced with placeholders.",
		Example: `  kiloraft debug bundle
  kiloraft debug bundle report.zip --show-keys --cpu-profile 30s`,
		Args: cli.ArgumentNames(0, "FILE"),
	}
	cfg := bundle.Config{Build: cc.Build.Line(), ErrorText: cc.ErrorText}
	cmd.Flags().DurationVar(&cfg.CPUProfile, "cpu-profile", 5*time.Second,
		"duration of the CPU profile on each node (0s to skip it)")
	cmd.Flags().BoolVar(&cfg.ShowKeys, "show-keys", false,
		"do not redact shard boundaries, hot keys, tenant and caller names, or messages that may quote them")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if cfg.CPUProfile < 0 || cfg.CPUProfile > api.CPUProfileMax {
			return cli.Usagef("--cpu-profile: must be from 0s to %s", words.Duration(api.CPUProfileMax))
		}
		if cfg.Target, err = cc.Target(); err != nil {
			return err
		}
		path := time.Now().UTC().Format("kiloraft-bundle-20060102-150405.zip")
		if len(args) > 0 {
			path = cc.Path(args[0])
		}
		b, err := writeBundle(cmd.Context(), cfg, path)
		if err != nil {
			return err
		}
		r := bundleRecord{File: path, Files: b.Names(), Missing: b.Missing()}
		text := fmt.Sprintf("wrote %s with %s\n", path, words.Plural(len(r.Files), "file"))
		for _, line := range r.Missing {
			text += "missing: " + line + "\n"
		}
		return cc.PrintText(r, text)
	}
	return cmd
}

// writeBundle creates the file first, so that a wrong path fails at once. After an error it leaves none.
func writeBundle(ctx context.Context, cfg bundle.Config, path string) (*bundle.Bundle, error) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, fmt.Errorf("%w; choose a new file name in an existing directory", err)
	}
	b, err := bundle.Collect(ctx, cfg)
	if err == nil {
		err = b.WriteZip(file)
	}
	if err = errors.Join(err, file.Close()); err != nil {
		_ = os.Remove(path)
	}
	return b, err
}
