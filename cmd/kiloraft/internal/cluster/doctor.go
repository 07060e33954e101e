package cluster

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/admin/doctor"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
)

// doctorRecord is the JSON output of doctor.
type doctorRecord struct {
	Healthy  bool            `json:"healthy"`  // all findings are notes
	Findings []findingRecord `json:"findings"` // the most severe first
}

// findingRecord is a doctor.Finding as JSON.
type findingRecord struct {
	Severity     doctor.Severity `json:"severity"`
	About        string          `json:"about"`
	What         string          `json:"what"`
	SinceSeconds uint64          `json:"since_seconds"`
	Doing        string          `json:"doing"`
	Todo         string          `json:"todo"`
}

func newFindingRecord(f doctor.Finding) findingRecord {
	return findingRecord{Severity: f.Severity, About: f.About, What: f.What, SinceSeconds: f.SinceSeconds, Doing: f.Doing, Todo: f.Todo}
}

func doctorCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose cluster problems and suggest fixes",
		Long: "Diagnose cluster problems. For each problem, the report shows what is wrong, when it started, what " +
			"the cluster does automatically, and what you can do. The check takes two seconds.\n\n" +
			"The exit code is 1 if a problem is found. Notes are informational and do not count as problems.",
		Example: `  kiloraft doctor
  kiloraft doctor -o json`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			status, found, err := doctor.Examine(ctx, doctor.Config{Cluster: c, Plaintext: cc.Global.CertsDir == "",
				ErrorText: func(err error) string { return connection.PlainText(err.Error()) }})
			if err != nil {
				return err
			}
			r := doctorRecord{Healthy: doctor.CountProblems(found) == 0, Findings: output.ConvertAll(found, newFindingRecord)}
			if err := cc.Print(r, func(w io.Writer) error { return writeFindings(cc, w, status, found) }); err != nil {
				return err
			}
			if !r.Healthy {
				return &cli.ExitError{Code: cli.ExitFailed} // the findings are the message
			}
			return nil
		}),
	}
}

func writeFindings(cc *cli.Context, w io.Writer, s *kiloraftpb.StatusResponse, found []doctor.Finding) error {
	problems := doctor.CountProblems(found)
	summary := words.Plural(problems, "problem")
	if problems == 0 {
		summary = "no problems"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s   %d of %d nodes live, %s shards\n", cc.Emphasis(w, problems == 0, summary), s.GetNodesLive(), s.GetNodes(), words.Count(s.GetShards()))
	for _, f := range found {
		fmt.Fprintf(&b, "\n%-8s  %s\n", f.Severity, f.Summary())
		if f.Doing != "" {
			fmt.Fprintf(&b, "          meanwhile: %s\n", f.Doing)
		}
		if f.Todo != "" {
			fmt.Fprintf(&b, "          to do: %s\n", f.Todo)
		}
	}
	_, err := io.WriteString(w, output.Fold(b.String(), output.TerminalWidth(w), output.MessageIndent))
	return err
}
