package backups

// A lost cluster is often restored at its old addresses, while its backup process lives on elsewhere. That process is
// bound to the old cluster's ID, and would save nothing for good. The new cluster has no backup yet, and so no alarm.

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// successorPoll is the time between two looks for a successor, and what the old cluster gets to answer in.
const successorPoll = 3 * time.Second

var errSucceeded = errors.New("the cluster is unreachable, and a restored cluster is now at its endpoints")

// saveUntilSucceeded is save, but ends a continuous backup with errSucceeded. The caller then begins anew.
func (b *backupRun) saveUntilSucceeded(
	ctx context.Context, c *client.Client, conn *connection.Conn,
) (backup.Result, error) {
	if b.config.Once {
		return b.save(ctx, c, conn)
	}
	anyCluster := conn.Target
	anyCluster.Expected = nil                     // under --context, the restart then fails and says how to update the context
	endpoints, err := connection.Dial(anyCluster) // unlike conn it calls any cluster
	if err != nil {
		return backup.Result{}, err
	}
	defer endpoints.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for !isSucceeded(ctx, c, endpoints) {
			select {
			case <-time.After(successorPoll):
			case <-ctx.Done():
				return
			}
		}
		cancel(errSucceeded)
	}()
	result, err := b.save(ctx, c, conn)
	if context.Cause(ctx) == errSucceeded {
		b.log.Warn("restarting the backup", "cause", errSucceeded)
		return result, errSucceeded
	}
	return result, err
}

func isSucceeded(ctx context.Context, c *client.Client, endpoints *connection.Conn) bool {
	asking, cancel := context.WithTimeout(ctx, successorPoll)
	defer cancel()
	own := c.Cluster()
	info, err := connection.CallCluster(asking, endpoints, kiloraftpb.ClusterClient.Info, &kiloraftpb.InfoRequest{})
	if err != nil || bytes.Equal(info.ClusterId, own[:]) {
		return false
	}
	request := &kiloraftpb.GetRestoreRequest{}
	got, _ := connection.CallAdmin(asking, endpoints, kiloraftpb.AdminClient.GetRestore, request) // or else next time
	if repository.ParseOrigin(got.GetRestore().GetIdentity()).Founder.IsZero() {
		return false
	}
	waiting, cancel := context.WithTimeout(ctx, successorPoll)
	defer cancel()
	_, err = c.Revision(waiting) // it may live on at other addresses
	return err != nil
}
