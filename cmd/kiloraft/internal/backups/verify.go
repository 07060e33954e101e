package backups

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
)

// verifyRecord is the JSON output of `backup verify`.
type verifyRecord struct {
	OK           bool            `json:"ok"`
	Files        int64           `json:"files"`
	Bytes        int64           `json:"bytes"`
	Problems     []problemRecord `json:"problems"`
	MoreProblems int             `json:"more_problems"` // that are not listed
	Notes        []string        `json:"notes"`
	Windows      []windowRecord  `json:"windows"`
	Deep         bool            `json:"deep"`
	Compared     int             `json:"compared"` // with --deep: full backups that were compared with the one before
	Keys         int64           `json:"keys"`     // with --deep: of the newest revision
}

type problemRecord struct {
	File    string `json:"file"`
	Problem string `json:"problem"`
}

func verifyCommand(cc *cli.Context) *cobra.Command {
	var options repository.VerifyOptions
	cmd := &cobra.Command{
		Use:   "verify --from URL",
		Short: "Check a backup for corrupt or missing files",
		Long: "Read an entire backup and report every corrupt or missing file. This command is read-only, does not " +
			"require a running cluster, and can be used while a backup is in progress.\n\n" +
			"The exit code is 1 if the backup is damaged or nothing can be restored, and 3 if the location " +
			"contains no backup.",
		Example: `  kiloraft backup verify --from ./backups
  kiloraft backup verify --from s3://backups/production-1 --key-file backup.key --deep`,
		Args: noArguments,
	}
	from := addLocationFlags(cc, cmd, "from")
	cmd.Flags().BoolVar(&options.Deep, "deep", false,
		"also replay the saved events on each full backup and compare the result with the next full backup")
	addTempDirFlag(cc, cmd, &options.TempDir)
	from.addS3Flags()
	ignoreClusterFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cc.RelaxGC(goBytesMax)
		report, err := verify(cmd.Context(), cc, from, options)
		if err != nil {
			return from.explain(err)
		}
		record := verifyRecord{OK: len(report.Problems) == 0, Files: report.Files, Bytes: report.Bytes, MoreProblems: report.MoreProblems,
			Problems: output.ConvertAll(report.Problems, func(d repository.DamageError) problemRecord { return problemRecord{d.File, d.Reason} }),
			Notes:    append([]string{}, report.Notes...), Windows: output.ConvertAll(report.Windows, windowRecordOf),
			Deep: options.Deep, Compared: report.Compared, Keys: report.Keys}
		if err := cc.Print(record, func(w io.Writer) error { return writeReport(cc, w, record, report.Windows) }); err != nil || record.OK {
			return err
		}
		return &cli.ExitError{Code: cli.ExitFailed}
	}
	return cmd
}

func addTempDirFlag(cc *cli.Context, cmd *cobra.Command, dir *string) {
	cmd.Flags().Var(cc.PathFlag(dir), "temp-dir",
		"`DIR` for temporary files; needs space for the keys changed since a full backup began and the keys that a "+
			"restore writes with puts (default: TMPDIR or /tmp)")
}

func verify(ctx context.Context, cc *cli.Context, from *locationFlags, options repository.VerifyOptions) (repository.Report, error) {
	m := cc.StartMeter("listing the backup")
	defer m.Stop()
	r, err := from.openRepository(ctx)
	if damage, ok := errors.AsType[*repository.DamageError](err); ok { // without its first file no other can be read
		return repository.Report{Problems: []repository.DamageError{*damage}}, nil
	}
	if err != nil {
		return repository.Report{}, err
	}
	options.Progress = func(done, total int64) { m.ShowBytes("verifying", done, total, 0) }
	return r.Verify(ctx, options)
}

func writeReport(cc *cli.Context, w io.Writer, r verifyRecord, windows []repository.Window) error {
	read := fmt.Sprintf("%s (%s)", words.Plural(r.Files, "file"), words.Size(uint64(r.Bytes)))
	if r.OK {
		fmt.Fprintf(w, "%s; read %s\n%s\n", cc.Emphasis(w, true, "no damage"), read, restorableText(windows))
	} else {
		fmt.Fprintf(w, "%s; read %s\n", cc.Emphasis(w, false, words.Plural(len(r.Problems)+r.MoreProblems, "problem")), read)
	}
	if r.OK && r.Deep {
		compared := "found no consecutive full backups to compare"
		if r.Compared > 0 {
			compared = "compared " + words.Plural(r.Compared, "full backup") + " with the one before"
		}
		fmt.Fprintf(w, "read the %s of revision %d; %s\n",
			words.Plural(r.Keys, "key"), windows[len(windows)-1].Last, compared)
	}
	for _, p := range r.Problems {
		fmt.Fprintf(w, "  %s: %s\n", p.File, p.Problem)
	}
	if r.MoreProblems > 0 {
		fmt.Fprintf(w, "  and %s more\n", words.Count(r.MoreProblems))
	}
	for _, note := range r.Notes {
		fmt.Fprintf(w, "note: %s\n", note)
	}
	if r.OK {
		return nil
	}
	_, err := io.WriteString(w, "If the cluster is still running, back it up to a new location now. Otherwise, "+
		"replace\n"+
		"the damaged files from a copy, or test an earlier revision with `kiloraft restore --dry-run`.\n")
	return err
}
