package cluster

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
)

// doctorInterval is the time between the two samples that doctor takes. Their difference shows
// rates, and what makes no progress.
const doctorInterval = 2 * time.Second

// doctorRecord is the JSON output of doctor.
type doctorRecord struct {
	Healthy  bool      `json:"healthy"`  // all findings are notes
	Findings []finding `json:"findings"` // the most severe first
}

func doctorCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "doctor",
		Short: "Find problems, and say what to do about them",
		Long: "Find problems of the cluster: what is wrong, since when, what happens automatically, and what you can do. This takes " +
			"two seconds. The exit code is 1 if there is a problem. Notes are hints, not problems.",
		Example: `  kiloraft doctor
  kiloraft doctor -o json`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			state, err := examineCluster(ctx, cc, c)
			if err != nil {
				return err
			}
			found := runChecks(state)
			problems := countProblems(found)
			r := doctorRecord{Healthy: problems == 0, Findings: append([]finding{}, found...)}
			if err := cc.Print(r, func(w io.Writer) error { return writeFindings(cc, w, state, found) }); err != nil {
				return err
			}
			if problems > 0 {
				return &cli.ExitError{Code: cli.ExitFailed} // the findings are the message
			}
			return nil
		}),
	}
}

// examineCluster takes two samples of the cluster, and reads what the meta shard records. It
// fails if no node answers. What the meta shard does not answer is a finding.
func examineCluster(ctx context.Context, cc *cli.Context, c *connection.Conn) (*clusterState, error) {
	state := &clusterState{plaintext: cc.Global.CertsDir == ""}
	var err error
	if state.before, err = takeSample(ctx, c); err != nil {
		return nil, err
	}
	started := time.Now()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(doctorInterval):
	}
	if state.now, err = takeSample(ctx, c); err != nil {
		return nil, err
	}
	state.interval, state.nowUnix = time.Since(started), uint64(max(0, time.Now().Unix()))
	readMetaShard(ctx, cc, c, state)
	return state, nil
}

// readMetaShard reads what the meta shard records and what its leader knows, all at once: without an
// answer each request takes its whole share of --timeout.
func readMetaShard(ctx context.Context, cc *cli.Context, c *connection.Conn, state *clusterState) {
	var reads sync.WaitGroup
	var operationsErr, settingsErr, explainErr error
	reads.Go(func() {
		var r *kiloraftpb.ListOperationsResponse
		r, operationsErr = listOperations(ctx, c)
		state.operations = r.GetOperations()
	})
	reads.Go(func() {
		var r *kiloraftpb.ListSettingsResponse
		r, settingsErr = listSettings(ctx, c)
		state.settings = r.GetSettings()
	})
	reads.Go(func() {
		var r *kiloraftpb.ExplainPlacementResponse
		r, explainErr = explainPlacement(ctx, c, 0, 0)
		state.placementRuns, state.explanations = r.GetRunning(), map[uint64]string{}
		for _, note := range r.GetShards() {
			state.explanations[note.GetId()] = note.GetText()
		}
	})
	reads.Wait()
	for _, err := range []error{operationsErr, settingsErr, explainErr} {
		if err == nil {
			continue
		}
		if text := connection.PlainText(err.Error()); !slices.Contains(state.metaShardErrors, text) {
			state.metaShardErrors = append(state.metaShardErrors, text)
		}
	}
}

func takeSample(ctx context.Context, c *connection.Conn) (sample, error) {
	status, err := c.StatusWithShards(ctx)
	return sample{status, status.GetShardInfos()}, err
}

// countProblems counts the findings that are not notes.
func countProblems(found []finding) (n uint64) {
	for _, f := range found {
		if f.Severity != severityNote {
			n++
		}
	}
	return n
}

func writeFindings(cc *cli.Context, w io.Writer, state *clusterState, found []finding) error {
	problems := countProblems(found)
	summary := output.Plural(problems, "problem")
	if problems == 0 {
		summary = "no problems"
	}
	s := state.now.status
	var b strings.Builder
	fmt.Fprintf(&b, "%s   %d of %d nodes live, %s shards\n", cc.Emphasis(w, problems == 0, summary), s.GetNodesLive(), s.GetNodes(), output.Commas(s.GetShards()))
	for _, f := range found {
		b.WriteString(f.text())
	}
	_, err := io.WriteString(w, output.Fold(b.String(), output.TerminalWidth(w), output.MessageIndent))
	return err
}

// text returns the finding on a few lines.
func (f *finding) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%-8s  %s: %s", f.Severity, f.About, f.What)
	if f.SinceSeconds > 0 {
		format := " (for %s)"
		if f.event {
			format = " (%s ago)"
		}
		fmt.Fprintf(&b, format, output.ElapsedText(float64(f.SinceSeconds)))
	}
	b.WriteString("\n")
	if f.Doing != "" {
		fmt.Fprintf(&b, "          meanwhile: %s\n", f.Doing)
	}
	if f.Todo != "" {
		fmt.Fprintf(&b, "          to do: %s\n", f.Todo)
	}
	return b.String()
}
