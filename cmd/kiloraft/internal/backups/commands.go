package backups

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// Commands returns `backup` and `restore`.
func Commands(cc *cli.Context) []*cobra.Command {
	return []*cobra.Command{
		cli.Group("backup", "Back up the cluster to a directory or S3, and verify backups",
			runCommand(cc), cli.ReadOnly(listCommand(cc)), cli.ReadOnly(verifyCommand(cc)), stopCommand(cc)),
		restoreCommand(cc),
	}
}

// goBytesMax is Go's memory limit. It keeps the process below 512 MiB, with room for the program's code and, in a build with
// cgo, for the memtables and the cache of a temporary store.
const goBytesMax = 352 << 20

// withCluster calls do with a client, and with a connection that outlives the nodes at its endpoints.
func withCluster(ctx context.Context, cc *cli.Context, do func(*client.Client, *connection.Conn) error) error {
	target, err := cc.Target()
	if err != nil {
		return err
	}
	target.ForBackup = true
	c, err := cc.OpenClient(ctx, target)
	if err != nil {
		return err
	}
	defer c.Close()
	target.Timeout = 0 // a call lasts until its context ends
	conn, err := connection.Dial(target)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.Follow(c)
	return do(c, conn)
}
