package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// waitHelp ends the help of commands that start an operation.
const waitHelp = "\n\n" +
	"The command waits until the operation completes or, if you pass --timeout, until the timeout expires. After a " +
	"timeout or Ctrl-C, the operation continues in the background, and you can track it with `kiloraft ops list`."

// States of an operation.
const (
	operationRunning   = "running"
	operationDone      = "done"
	operationFailed    = "failed"
	operationCancelled = "cancelled"
)

// operationRecord is an operation as JSON. It is about a shard or about a node.
type operationRecord struct {
	ID        uint64   `json:"id"`
	Kind      string   `json:"kind"`
	Shard     uint64   `json:"shard"`      // 0: it is about a node
	From      uint64   `json:"from_node"`  // the node that loses a replica; 0: none
	To        uint64   `json:"to_node"`    // the node that gets a replica; 0: none
	Nodes     []uint64 `json:"nodes"`      // scatter: the nodes of the shard's replicas, its leader's first
	Node      uint64   `json:"node"`       // 0: it is about a shard
	At        string   `json:"at"`         // merge: the border, at which shard starts
	LeftShard uint64   `json:"left_shard"` // merge: the shard that absorbs it
	State     string   `json:"state"`
	Progress  string   `json:"progress"` // while it runs
	Reason    string   `json:"reason"`   // why it failed
	BeganUnix uint64   `json:"began_unix"`
	EndedUnix uint64   `json:"ended_unix"` // 0: it runs, or its end was not recorded
	// The total is an estimate. It is 0 if nothing is copied.
	BytesDone    uint64 `json:"bytes_done"`
	BytesTotal   uint64 `json:"bytes_total"`
	ReplicasLeft uint64 `json:"replicas_left"` // on the node
	LeadersLeft  uint64 `json:"leaders_left"`  // on the node

	description, details string
}

func newOperationRecord(op *kiloraftpb.Operation) operationRecord {
	return operationRecord{ID: op.GetId(), Kind: op.GetKind(), Shard: op.GetShard(), From: op.GetSourceNode(), To: op.GetTargetNode(), Node: op.GetNode(),
		Nodes: append([]uint64{}, op.GetNodes()...), At: shard.FormatUserKey(op.GetBorder()), LeftShard: op.GetLeftShard(),
		State: op.GetState(), Progress: op.GetProgress(), Reason: op.GetReason(), BeganUnix: op.GetBeganUnix(), EndedUnix: op.GetEndedUnix(),
		BytesDone: op.GetBytesDone(), BytesTotal: op.GetBytesTotal(), ReplicasLeft: op.GetReplicasLeft(), LeadersLeft: op.GetLeadersLeft(),
		description: describe.Operation(op), details: describe.Progress(op)}
}

func writeOperationTable(w io.Writer, records []operationRecord) error {
	var rows [][]string
	for _, r := range records {
		rows = append(rows, []string{output.Decimal(r.ID), r.description, r.State, agoText(r.BeganUnix), agoText(r.EndedUnix), r.details})
	}
	return output.WriteTable(w, []string{"OPERATION", "DESCRIPTION", "STATE", "STARTED", "ENDED", "DETAILS"}, rows)
}

// agoText returns how long ago a Unix time was. 0 is unknown.
func agoText(unix uint64) string {
	if unix == 0 {
		return "–"
	}
	return words.Elapsed(max(0, time.Since(time.Unix(int64(unix), 0)).Seconds())) + " ago"
}

func opsListCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List running and recent operations",
		Long: "List running operations and the 200 most recently finished operations. At most one operation is " +
			"listed for each shard and each node.",
		Example: `  kiloraft ops list
  kiloraft ops list -o json`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			response, err := c.ListOperations(ctx)
			if err != nil {
				return err
			}
			records := output.ConvertAll(response.GetOperations(), newOperationRecord)
			return cc.Print(records, func(w io.Writer) error { return writeOperationTable(w, records) })
		}),
	}
}

func opsShowCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "show ID",
		Short: "Show an operation and its progress",
		Example: `  kiloraft ops show 1
  kiloraft ops show 1 -o json`,
		Args: cli.ArgumentNames(1, "ID"),
		RunE: cc.RunOnCluster(withID("an operation", "ops list", func(ctx context.Context, c *connection.Conn, id uint64) error {
			op, err := operation(ctx, c, id)
			if err != nil {
				return err
			}
			return printOperation(cc, op, "")
		})),
	}
}

func opsCancelCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "cancel ID",
		Short: "Cancel a running operation",
		Long: "Cancel a running operation. Placement rolls back any partial changes, and the shard remains " +
			"available throughout.\n\n" +
			"Once a shard has switched to its new voters, the operation can no longer be canceled and completes " +
			"shortly afterward. A merge can be canceled only while its replicas are moving. If you cancel a " +
			"decommission, the node returns to service, but replicas that have already left it are not moved back.",
		Example: `  kiloraft ops cancel 1
  kiloraft ops cancel 1 -o json`,
		Args: cli.ArgumentNames(1, "ID"),
		RunE: cc.RunOnCluster(withID("an operation", "ops list", func(ctx context.Context, c *connection.Conn, id uint64) error {
			response, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.CancelOperation, &kiloraftpb.CancelOperationRequest{Id: id})
			if err != nil {
				return err
			}
			return printOperation(cc, response.GetOperation(), "")
		})),
	}
}

// printOperation prints an operation. text, if not empty, replaces its description and state.
func printOperation(cc *cli.Context, op *kiloraftpb.Operation, text string) error {
	r := newOperationRecord(op)
	if text == "" {
		text = fmt.Sprintf("operation %d: %s: %s", r.ID, r.description, r.State)
		if details := r.details; details != "" {
			text += ": " + details
		}
	}
	return cc.PrintLine(r, "%s", text)
}

// errNoOperation reports that an operation is not recorded. Recorded is only the last operation of
// each shard and node, and of those that ended only the last 200.
var errNoOperation = errors.New("no operation")

func operation(ctx context.Context, c *connection.Conn, id uint64) (*kiloraftpb.Operation, error) {
	response, err := connection.CallCluster(ctx, c, kiloraftpb.ClusterClient.ListOperations, &kiloraftpb.ListOperationsRequest{Id: id})
	if err != nil {
		return nil, err
	}
	if len(response.GetOperations()) == 0 {
		return nil, fmt.Errorf("there is %w %d; run `kiloraft ops list` to see running operations and the last 200 finished ones", errNoOperation, id)
	}
	return response.GetOperations()[0], nil
}

// finishOperation ends a command that starts an operation, once the server has answered. It
// prints the forecast of a dry run. Otherwise it waits for the operation and prints doneText.
func finishOperation(ctx context.Context, cc *cli.Context, c *connection.Conn, response *kiloraftpb.OperationResponse, dryRun bool, doneText string) error {
	if dryRun {
		return printForecast(cc, response.GetForecast())
	}
	op, err := awaitOperation(ctx, cc, c, response.GetOperation())
	if err != nil {
		return err
	}
	return printOperation(cc, op, doneText)
}

// operationPollInterval is the least time between two requests for an operation.
const operationPollInterval = 200 * time.Millisecond

// awaitOperation waits until an operation is done, and shows its progress on standard error. The
// operation is recorded in the cluster: it continues if ctx ends, or if the cluster does not answer
// for --timeout.
func awaitOperation(ctx context.Context, cc *cli.Context, c *connection.Conn, op *kiloraftpb.Operation) (*kiloraftpb.Operation, error) {
	id, progress, answered := op.GetId(), cc.NewProgress(), time.Now()
	defer progress.Clear()
	for pause := operationPollInterval; ; {
		switch op.GetState() {
		case operationDone:
			return op, nil
		case operationFailed:
			return nil, fmt.Errorf("operation %d failed: %s", id, op.GetReason())
		case operationCancelled:
			return nil, fmt.Errorf("operation %d was cancelled", id)
		}
		showOperation(progress, op)
		select {
		case <-ctx.Done():
			return nil, stoppedWaiting(ctx.Err(), op)
		case <-time.After(pause):
		}
		asked := time.Now()
		next, err := operation(ctx, c, id)
		pause = max(c.PollPause(time.Since(asked)), operationPollInterval)
		switch {
		case err == nil:
			op, answered = next, time.Now()
		case errors.Is(err, errNoOperation):
			return nil, fmt.Errorf("operation %d has ended: it was cancelled, or a later operation has replaced it", id)
		case ctx.Err() != nil:
			return nil, stoppedWaiting(ctx.Err(), op)
		case time.Since(answered) >= c.Timeout:
			return nil, stoppedWaiting(err, op)
		}
		// After any other error the operation still runs, and is asked for again.
	}
}

// stoppedWaiting returns the error of a command that no longer waits for its operation.
func stoppedWaiting(cause error, op *kiloraftpb.Operation) error {
	r := newOperationRecord(op)
	return fmt.Errorf("%w, but operation %d is still running (%s); track it with `kiloraft ops show %d`, or cancel it with `kiloraft ops cancel %d`",
		cause, r.ID, r.details, r.ID, r.ID)
}

// showOperation shows how far an operation has come.
func showOperation(p *output.Progress, op *kiloraftpb.Operation) {
	text := fmt.Sprintf("operation %d: %s", op.GetId(), op.GetProgress())
	switch {
	case op.GetBytesTotal() > 0:
		p.Show(output.ProgressUpdate{Text: text, Done: op.GetBytesDone(), Total: op.GetBytesTotal(), Unit: "bytes"})
	case op.GetKind() == "drain" && op.GetLeadersLeft() > 0:
		p.ShowRemaining(text, op.GetLeadersLeft(), "leaders")
	case op.GetKind() == "decommission" && op.GetReplicasLeft() > 0:
		p.ShowRemaining(text, op.GetReplicasLeft(), "replicas")
	default:
		p.Show(output.ProgressUpdate{Text: text})
	}
}

// forecastRecord is the JSON output of a dry run.
type forecastRecord struct {
	DryRun  bool           `json:"dry_run"` // always true
	Changes []changeRecord `json:"changes"`
	Bytes   uint64         `json:"bytes"` // estimate of what would be copied
	Waits   []string       `json:"waits"` // what the command would wait for
}

type changeRecord struct {
	Kind  string `json:"kind"` // add-replica, remove-replica, move or transfer-leader
	Shard uint64 `json:"shard"`
	From  uint64 `json:"from_node"` // 0: none
	To    uint64 `json:"to_node"`   // 0: none
	Bytes uint64 `json:"bytes"`
}

func newChangeRecord(c *kiloraftpb.ForecastChange) changeRecord {
	return changeRecord{Kind: c.GetKind(), Shard: c.GetShard(), From: c.GetSourceNode(), To: c.GetTargetNode(), Bytes: c.GetBytes()}
}

func (c *changeRecord) text() string {
	text := describe.Change(c.Kind, c.Shard, c.From, c.To)
	if c.To != 0 && c.Kind != "transfer-leader" {
		text += ", about " + words.Size(c.Bytes)
	}
	return text
}

func newForecastRecord(f *kiloraftpb.Forecast) forecastRecord {
	r := forecastRecord{DryRun: true, Changes: output.ConvertAll(f.GetChanges(), newChangeRecord), Waits: append([]string{}, f.GetWaits()...)}
	for _, c := range r.Changes {
		r.Bytes += c.Bytes
	}
	return r
}

// printForecast prints what a command would do without --dry-run.
func printForecast(cc *cli.Context, f *kiloraftpb.Forecast) error {
	r, first := newForecastRecord(f), "dry run: nothing was changed; the command would\n"
	if len(r.Changes) == 0 {
		first = "dry run: there is nothing to do\n"
	}
	return cc.PrintText(r, first+r.details())
}

// details returns a line for each change and each wait, and the total.
func (r *forecastRecord) details() string {
	var b strings.Builder
	for _, c := range r.Changes {
		b.WriteString("  " + c.text() + "\n")
	}
	for _, text := range r.Waits {
		fmt.Fprintf(&b, "it would wait: %s\n", text)
	}
	if len(r.Changes) > 1 && r.Bytes > 0 {
		fmt.Fprintf(&b, "it would copy about %s in total\n", words.Size(r.Bytes))
	}
	return b.String()
}
