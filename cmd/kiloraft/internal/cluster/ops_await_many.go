package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
)

// operationReplaced is the state of an operation that the cluster no longer lists.
const operationReplaced = "replaced"

// awaitOperations waits until all operations have ended, and replaces each by its last state. show gets the number of
// those that still run.
func awaitOperations(
	ctx context.Context, c *connection.Conn, operations []*kiloraftpb.Operation, show func(int),
) error {
	running := map[uint64]int{} // by ID: index in operations
	for i, op := range operations {
		running[op.GetId()] = i
	}
	answered := time.Now()
	stopped := func(cause error) error {
		return fmt.Errorf("%w, but %d operations are still running; track them with `kiloraft ops list`", cause,
			len(running))
	}
	pause := operationPollInterval
	for len(running) > 0 {
		show(len(running))
		select {
		case <-ctx.Done():
			return stopped(ctx.Err())
		case <-time.After(pause):
		}
		asked := time.Now()
		response, err := c.ListOperations(ctx)
		pause = max(c.PollPause(time.Since(asked)), operationPollInterval)
		switch {
		case err == nil:
			answered = time.Now()
			updateOperations(operations, running, response.GetOperations())
		case ctx.Err() == nil && time.Since(answered) >= c.Timeout:
			return stopped(err)
		}
	}
	return nil
}

// updateOperations copies the latest state into operations, and removes those that have ended
// from running. The cluster lists the last operation of each shard: one that is not listed was
// replaced by a later one.
func updateOperations(operations []*kiloraftpb.Operation, running map[uint64]int, latest []*kiloraftpb.Operation) {
	listed := map[uint64]bool{}
	for _, op := range latest {
		i, ok := running[op.GetId()]
		if !ok {
			continue
		}
		listed[op.GetId()] = true
		operations[i] = op
		if op.GetState() != operationRunning {
			delete(running, op.GetId())
		}
	}
	for id, i := range running {
		if !listed[id] {
			operations[i].State = operationReplaced
			operations[i].Reason = "a later operation on the shard has taken its place"
			delete(running, id)
		}
	}
}

// operationError describes an operation that has not ended well.
func operationError(op *kiloraftpb.Operation) error {
	return fmt.Errorf("operation %d on shard %d is %s: %s", op.GetId(), op.GetShard(), op.GetState(), op.GetReason())
}
