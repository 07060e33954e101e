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
		Short: "Pack what a bug report needs into a ZIP file",
		Long: "Pack the status, the doctor's findings, settings, limits, operations, the last hour, and each node's " +
			"metrics and profiles into a ZIP file. It has the nodes' addresses, and no values, passwords, tokens or logs. " +
			"Keys and the names of tenants and callers are replaced by labels. What the cluster does not answer is listed as missing.",
		Example: `  kiloraft debug bundle
  kiloraft debug bundle report.zip --show-keys --cpu-profile 30s`,
		Args: cli.ArgumentNames(0, "FILE"),
	}
	cfg := bundle.Config{Build: cc.Build.Line(), ErrorText: cc.ErrorText}
	cmd.Flags().DurationVar(&cfg.CPUProfile, "cpu-profile", 5*time.Second, "how long each node profiles its CPU; 0s: not")
	cmd.Flags().BoolVar(&cfg.ShowKeys, "show-keys", false,
		"keep borders of shards, hot keys, the names of tenants and callers, and messages that may quote them")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if cfg.CPUProfile < 0 || cfg.CPUProfile > api.CPUProfileMax {
			return cli.Usagef("--cpu-profile: give 0s to %s", words.Duration(api.CPUProfileMax))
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
		return nil, fmt.Errorf("%w; name a new file in a folder that exists", err)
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
