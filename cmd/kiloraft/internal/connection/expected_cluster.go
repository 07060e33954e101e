package connection

import (
	"context"
	"fmt"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

// ExpectedCluster is the only cluster that a command may use. If it is nil, any cluster is accepted.
type ExpectedCluster struct {
	ID      shard.ClusterID
	Context string // the name of the context that has the ID
}

func (x *ExpectedCluster) check(found shard.ClusterID) error {
	if x == nil || found == x.ID {
		return nil
	}
	return &otherClusterError{*x, found}
}

// otherClusterError ends a command at once, even one that waits for the cluster.
type otherClusterError struct {
	expected ExpectedCluster
	found    shard.ClusterID
}

func (e *otherClusterError) Error() string {
	return fmt.Sprintf("context %q is for cluster %v, but the command has reached cluster %v; if the cluster was restored "+
		"or replaced, update the context with `kiloraft context save %[1]s --context %[1]s`",
		e.expected.Context, e.expected.ID, e.found)
}

// verify asks an endpoint for its cluster before each call, because an address can pass to another process at any
// time. A node that has no cluster yet passes, and explains that to the call itself.
func (x *ExpectedCluster) verify(ctx context.Context, e *endpoint) error {
	if x == nil {
		return nil
	}
	info, err := kiloraftpb.NewClusterClient(e.conn).Info(ctx, &kiloraftpb.InfoRequest{})
	if err != nil || info.GetUninitialized() != nil {
		return err
	}
	found, err := api.ToClusterID(info.GetClusterId())
	if err != nil {
		return err
	}
	return x.check(found)
}
