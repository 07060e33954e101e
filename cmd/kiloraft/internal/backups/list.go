package backups

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// listRecord is the JSON output of `backup list`.
type listRecord struct {
	Location    string             `json:"location"`
	ClusterID   string             `json:"cluster_id"`
	Encrypted   bool               `json:"encrypted"`
	Files       int64              `json:"files"`
	Bytes       int64              `json:"bytes"`   // of the files
	Windows     []windowRecord     `json:"windows"` // the newest is last
	FullBackups []fullBackupRecord `json:"full_backups"`
}

type windowRecord struct {
	ClusterID     string             `json:"cluster_id"` // that has written it
	Chain         repository.ChainID `json:"chain"`
	FirstRevision shard.Revision     `json:"first_revision"`
	FirstTime     time.Time          `json:"first_time,omitzero"`
	LastRevision  shard.Revision     `json:"last_revision"`
	LastTime      time.Time          `json:"last_time,omitzero"`
}

func windowRecordOf(w repository.Window) windowRecord {
	return windowRecord{w.Cluster.String(), w.Chain, w.First, w.FirstTime.UTC(), w.Last, w.LastTime.UTC()}
}

type fullBackupRecord struct {
	Chain         repository.ChainID `json:"chain"`
	StartRevision shard.Revision     `json:"start_revision"`
	EndRevision   shard.Revision     `json:"end_revision"`
	Time          time.Time          `json:"time"` // of its end
	Keys          int64              `json:"keys"`
	Bytes         int64              `json:"bytes"` // of keys and values
	Complete      bool               `json:"complete"`
	Heir          string             `json:"heir,omitempty"`    // the restored cluster that has written it
	Problem       string             `json:"problem,omitempty"` // why it is not complete
}

func listCommand(cc *cli.Context) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list --from URL",
		Short: "List the revisions and times that a backup can restore",
		Long: "List the revisions and times that a backup can restore, and the full backups that it contains. This " +
			"command does not require a running cluster.\n\n" +
			"The command reads only a few files, so it detects missing files but not corrupt ones. To read every " +
			"file, use `kiloraft backup verify`. The exit code is 3 if the location contains no backup.",
		Example: `  kiloraft backup list --from ./backups
  kiloraft backup list --from s3://backups/production-1 --key-file backup.key -o json`,
		Args: noArguments,
	}
	from := addLocationFlags(cc, cmd, "from")
	from.addS3Flags()
	ignoreClusterFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		r, survey, err := readSurvey(cmd.Context(), cc, from)
		if err != nil {
			return from.explain(err)
		}
		record := listRecordOf(r, survey)
		return cc.Print(record, func(w io.Writer) error { return writeList(w, record, survey.Windows()) })
	}
	return cmd
}

func ignoreClusterFlags(cmd *cobra.Command) {
	cli.IgnoreGlobalFlags(cmd, "endpoints", "certs-dir", "client", "user", "timeout")
}

func readSurvey(ctx context.Context, cc *cli.Context, from *locationFlags) (*repository.Repository, *repository.Survey, error) {
	m := cc.StartMeter("listing the backup")
	defer m.Stop()
	r, err := from.openRepository(ctx)
	if err != nil {
		return nil, nil, err
	}
	survey, err := r.Survey(ctx)
	return r, survey, err
}

func listRecordOf(r *repository.Repository, s *repository.Survey) listRecord {
	record := listRecord{Location: r.String(), ClusterID: r.ClusterID().String(), Encrypted: r.Encrypted(), Files: s.Files, Bytes: s.Bytes,
		Windows: output.ConvertAll(s.Windows(), windowRecordOf), FullBackups: []fullBackupRecord{}}
	for _, c := range s.Chains {
		for _, f := range c.FullBackups {
			full := fullBackupRecord{Chain: c.ID, StartRevision: f.Start, EndRevision: f.End, Time: f.Time.UTC(), Keys: f.Keys, Bytes: f.Bytes, Complete: f.Problem == nil}
			if cluster := s.ClusterOf(c.ID); cluster != r.ClusterID() {
				full.Heir = cluster.String()
			}
			if f.Problem != nil {
				full.Problem = f.Problem.Error()
			}
			record.FullBackups = append(record.FullBackups, full)
		}
	}
	return record
}

func writeList(w io.Writer, r listRecord, windows []repository.Window) error {
	encrypted := "not encrypted"
	if r.Encrypted {
		encrypted = "encrypted"
	}
	fmt.Fprintf(w, "%s\nlocation  %s\ncluster   %s\nfiles     %s (%s), %s\n",
		restorableText(windows), r.Location, r.ClusterID,
		words.Count(r.Files), words.Size(uint64(r.Bytes)), encrypted)
	if err := writeWindows(w, windows); err != nil || len(r.FullBackups) == 0 {
		return err
	}
	var rows [][]string
	var problems string
	for i, f := range r.FullBackups {
		if f.Heir != "" && (i == 0 || r.FullBackups[i-1].Chain != f.Chain) {
			problems += fmt.Sprintf("\nChain %s belongs to the restored cluster %s.\n", f.Chain, f.Heir)
		}
		rows = append(rows, []string{string(f.Chain), formatTime(f.Time), words.Count(f.Keys), words.Size(uint64(f.Bytes)), output.YesNo(f.Complete)})
		if !f.Complete {
			problems += fmt.Sprintf("\nThe full backup of %s is not usable: %s\n", formatTime(f.Time), f.Problem)
		}
	}
	fmt.Fprintln(w)
	if err := output.WriteTable(w, []string{"CHAIN", "FULL BACKUP", "KEYS", "DATA", "COMPLETE"}, rows); err != nil {
		return err
	}
	_, err := io.WriteString(w, problems)
	return err
}

// restorableText has a line for the history of each cluster. The newest window's is last.
func restorableText(windows []repository.Window) string {
	if len(windows) == 0 {
		return "nothing is restorable: no full backup is complete"
	}
	var ends []repository.Window
	for _, w := range windows {
		ends = append(slices.DeleteFunc(ends, func(end repository.Window) bool { return end.Cluster == w.Cluster }), w)
	}
	return strings.Join(output.ConvertAll(ends, func(w repository.Window) string {
		text := fmt.Sprintf("restorable up to revision %d (%s)", w.Last, formatAge(w.LastTime))
		if len(ends) > 1 {
			text += fmt.Sprintf(" for cluster %v, with --chain %s", w.Cluster, w.Chain)
		}
		return text
	}), "\n")
}

// writeWindows writes an empty line and a table, or nothing.
func writeWindows(w io.Writer, windows []repository.Window) error {
	if len(windows) == 0 {
		return nil
	}
	var rows [][]string
	for _, window := range windows {
		first, last := windowTimes(window)
		rows = append(rows, []string{string(window.Chain), "from", first, output.Decimal(uint64(window.First))},
			[]string{"", "to", last, output.Decimal(uint64(window.Last))})
	}
	fmt.Fprintln(w)
	return output.WriteTable(w, []string{"CHAIN", "RESTORABLE", "TIME", "REVISION"}, rows)
}
