package etcdapi

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/node/standbykeeper"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/role"
)

// standbyGate lets a standby answer like etcd's learner: Status, and serializable ranges.
//
// Invariant: only a call that has not begun gets a retryableRefusal, because etcd's client then repeats even a write
// at its next endpoint. The hint may be late. Then the oracle, the lessor or a shard refuses, which is Unavailable.
type standbyGate struct {
	hint *atomic.Bool
	read func(context.Context) (*standbypb.Record, error)
}

// standbyTimeout is how long a standby without a majority holds a client that has other endpoints.
const standbyTimeout = time.Second

func (g standbyGate) isPossible() bool { return g.hint.Load() }

func (g standbyGate) notice(err error) {
	if errors.Is(err, shard.ErrStandby) {
		g.hint.Store(true)
	}
}

// state reports whether the cluster serves, and whether it has a whole state to read.
func (g standbyGate) state(ctx context.Context) (serves, readable bool) {
	if !g.isPossible() {
		return true, true
	}
	ctx, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()
	record, err := g.read(ctx)
	if err != nil {
		return false, false
	}
	if standbykeeper.Serves(record) {
		g.hint.Store(false)
	}
	return standbykeeper.Serves(record), isReadable(record)
}

// isReadable is false until the last piece of the copy is in all shards.
func isReadable(r *standbypb.Record) bool {
	return standbykeeper.Mode(r) != role.Copying && !r.AssignShards
}

func (g standbyGate) isClosed(ctx context.Context) bool {
	serves, _ := g.state(ctx)
	return !serves
}

func (g standbyGate) checkMethod(ctx context.Context, method string) error {
	switch {
	case !g.isPossible(), method == pb.Maintenance_Status_FullMethodName, method == pb.KV_Range_FullMethodName:
		return nil
	case method == pb.Auth_Authenticate_FullMethodName && !isEtcdClient(ctx): // that needs the other cluster's token
		return nil
	case g.isClosed(ctx):
		return standbyRefusal(ctx, method)
	}
	return nil
}

func isEtcdClient(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey)) > 0
}

func (g standbyGate) checkRequest(ctx context.Context, request proto.Message) error {
	r, ok := request.(*pb.RangeRequest)
	if !ok {
		return nil
	}
	serves, readable := g.state(ctx)
	if serves || (readable && r.Serializable) {
		return nil
	}
	return retryableRefusal(ctx)
}

// standbyRefusal gives a stream Unavailable. After the learner's error etcd's client would give its watches up.
func standbyRefusal(ctx context.Context, method string) error {
	if rpc.Table[method].Has(rpc.Lasting) {
		return api.Status(shard.ErrStandby)
	}
	return retryableRefusal(ctx)
}

// retryableRefusal returns the error after which the caller repeats any call at its next endpoint. Before 3.6 the
// learner's error had the code Unavailable. That would not do either: 3.4.23 and 3.5.0 repeat no write after it.
func retryableRefusal(ctx context.Context) error {
	versions := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey)
	if slices.Contains(versions, "3.4") || slices.Contains(versions, "3.5") {
		return rpc.ErrNotSent
	}
	return rpctypes.ErrGRPCNotSupportedForLearner
}

// revisions returns the ends of a standby's history.
func (g standbyGate) revisions(ctx context.Context) (client.Revisions, error) {
	r, err := g.read(ctx)
	if err == nil && !isReadable(r) {
		err = shard.ErrStandby
	}
	floor := client.Revision(r.GetFloor())
	return client.Revisions{Newest: max(client.Revision(r.GetPosition().GetRevision()), floor), Compacted: floor}, err
}
