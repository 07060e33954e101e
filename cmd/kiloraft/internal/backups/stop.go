package backups

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// stopRecord is the JSON output of `backup stop`.
type stopRecord struct {
	Stopped  bool      `json:"stopped"` // false: there was no backup
	Location string    `json:"location,omitempty"`
	Revision uint64    `json:"restorable_revision,omitempty"`
	Time     time.Time `json:"restorable_time,omitzero"`
}

func stopCommand(cc *cli.Context) *cobra.Command {
	return &cobra.Command{
		Use:   "stop",
		Short: "Stop the continuous backup and its alarm without deleting files",
		Long: "Stop the continuous backup permanently. The cluster no longer raises the backup alarm or retains " +
			"events for the backup, and all `backup run` processes exit with code 0. If a supervisor restarts one " +
			"of these processes, the backup starts again.\n\n" +
			"No files are deleted, and everything that was restorable remains restorable. To pause a backup, stop " +
			"its process instead.",
		Example: `  kiloraft backup stop
  kiloraft backup stop --certs-dir ./ops --endpoints n1.example.org:7400`,
		Args: cli.NoArguments,
		RunE: cc.RunOnCluster(func(ctx context.Context, c *connection.Conn, _ []string) error {
			r, err := connection.CallAdmin(ctx, c, kiloraftpb.AdminClient.StopBackup, &kiloraftpb.StopBackupRequest{})
			if err != nil {
				return err
			}
			b := r.GetStopped()
			record := stopRecord{Stopped: b != nil, Location: b.GetLocation(), Revision: b.GetRestorableRevision()}
			switch {
			case b == nil:
				return cc.PrintLine(record, "the cluster has no continuous backup")
			case b.GetRestorableUnixNanos() == 0:
				return cc.PrintLine(record, "stopped the backup to %s; its first full backup was not complete", record.Location)
			}
			record.Time = time.Unix(0, b.GetRestorableUnixNanos()).UTC()
			return cc.PrintLine(record, "stopped the backup to %s; it remains restorable up to at least %s",
				record.Location, formatTime(record.Time))
		}),
	}
}
