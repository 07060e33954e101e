package backup

// This file has the questions to the cluster. None of them is repeated here.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe/upgrade"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	callTimeout = 10 * time.Second // of a question to the meta shard
	bulkTimeout = time.Minute      // of a page of keys, or a question to all nodes
)

type method[Q, R any] func(context.Context, *Q, ...grpc.CallOption) (*R, error)

func call[Q, R any](ctx context.Context, m method[Q, R], request *Q) (*R, error) {
	return callWithin(ctx, callTimeout, m, request)
}

func callWithin[Q, R any](ctx context.Context, timeout time.Duration, m method[Q, R], request *Q) (*R, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	res, err := m(ctx, request)
	if _, isStatus := err.(interface{ GRPCStatus() *status.Status }); isStatus {
		err = api.Error(err)
	}
	return res, err
}

func (p *process) checkVersion(ctx context.Context) error {
	res, err := callWithin(ctx, bulkTimeout, p.Cluster.ListNodes, &pb.ListNodesRequest{})
	if err != nil {
		return fmt.Errorf("ask for the cluster version: %w", err)
	}
	return upgrade.RequireOldest("a backup", upgrade.Of(res.Nodes).Cluster)
}

func (p *process) readRecord(ctx context.Context) (recordState, error) {
	res, err := call(ctx, p.Admin.GetBackup, &pb.GetBackupRequest{})
	return recordState{res.GetBackup(), res.GetVersion()}, err
}

func (p *process) readRestore(ctx context.Context) (description string, running bool, err error) {
	res, err := call(ctx, p.Admin.GetRestore, &pb.GetRestoreRequest{})
	r := res.GetRestore()
	return r.GetDescription(), r != nil && r.Phase != "finished", err
}

func (p *process) readRevision(ctx context.Context) (client.Revision, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return p.Client.Revision(ctx)
}

// readTimestamp asks for the newest revision, and then reads the clock. So a write that begins after the time is above the revision.
func (p *process) readTimestamp(ctx context.Context) (t repository.Timestamp, err error) {
	t.Revision, err = p.readRevision(ctx)
	t.Time = p.now()
	return t, err
}

func (p *process) readSettings(ctx context.Context) (repository.Section, error) {
	res, err := call(ctx, p.Cluster.ListSettings, &pb.ListSettingsRequest{})
	settings := repository.Settings{}
	for _, s := range res.GetSettings() {
		if s.Set && s.Problem == "" {
			settings[s.Name] = s.Value
		}
	}
	return settings, err
}

func (p *process) readLimits(ctx context.Context) (repository.Section, error) {
	res, err := call(ctx, p.Cluster.ListLimits, &pb.ListLimitsRequest{WithoutUse: true})
	if err != nil {
		return nil, err
	}
	var all []limits.Limit
	for _, info := range res.GetLimits() {
		all = append(all, api.ToLimit(info.Limit))
	}
	set, err := limits.NewSet(all...)
	return repository.Limits{Set: set}, err
}

func (p *process) listPins(ctx context.Context) (repository.Section, error) {
	set, err := pins.FromResponse(call(ctx, p.Cluster.ListPins, &pb.ListPinsRequest{WithoutStatus: true}))
	return repository.Pins{Set: set}, err
}

// readPolicy also returns the changes since an earlier revision of the policy, unless that is nil.
func (p *process) readPolicy(ctx context.Context, changesAfter *uint64) (repository.Policy, error) {
	if p.SkipUsers {
		return repository.Policy{Skipped: true}, nil
	}
	res, err := call(ctx, p.Admin.ExportPolicy, &pb.ExportPolicyRequest{ChangesAfter: changesAfter})
	if err != nil {
		return repository.Policy{}, err
	}
	policy, err := auth.DecodeExport(res.Policy)
	if err != nil {
		return repository.Policy{}, err
	}
	changes, err := auth.DecodeChanges(res.Changes)
	return repository.Policy{Policy: *policy, Changes: changes}, err
}

// errShardsMissing is passing: a listing is put together from reports of different moments.
var errShardsMissing = errors.New("the reachable nodes do not know all shards")

func (p *process) readShards(ctx context.Context) (repository.Shards, error) {
	res, err := callWithin(ctx, bulkTimeout, p.Cluster.ListShards, &pb.ListShardsRequest{})
	if err != nil {
		return nil, err
	}
	var shards repository.Shards
	covered := shard.UserSpan().Start
	for _, info := range res.Shards {
		d := info.GetDescriptor_()
		if !shard.UserSpan().Contains(d.GetStart()) {
			continue
		}
		if bytes.Compare(d.Start, covered) > 0 {
			return nil, errShardsMissing
		}
		covered = shard.MaxKey(covered, d.End)
		s := repository.Shard{Start: d.Start[1:], Kept: !d.GetMergeable(), ConfVersion: d.GetEpoch().GetConfVersion(), Bytes: int64(info.Bytes)}
		if n := len(shards); n > 0 && bytes.Equal(shards[n-1].Start, s.Start) { // a recovery has replaced one of the two
			shards[n-1].ConfVersion = max(shards[n-1].ConfVersion, s.ConfVersion)
			shards[n-1].Kept = shards[n-1].Kept || s.Kept
			continue
		}
		shards = append(shards, s)
	}
	if !bytes.Equal(covered, shard.UserSpan().End) {
		return nil, errShardsMissing
	}
	return shards, nil
}
