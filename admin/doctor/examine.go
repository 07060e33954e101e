package doctor

import (
	"context"
	"slices"
	"sync"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/shard"
)

// sampleInterval is the time between the two samples. Their difference shows rates, and what makes no progress.
const sampleInterval = 2 * time.Second

// Cluster answers the questions of an examination, also several at the same time.
type Cluster interface {
	StatusWithShards(ctx context.Context) (*pb.StatusResponse, error)
	ListOperations(ctx context.Context) (*pb.ListOperationsResponse, error)
	ListSettings(ctx context.Context) (*pb.ListSettingsResponse, error)
	// ExplainPlacement is asked with the IDs 0, for all shards and nodes.
	ExplainPlacement(ctx context.Context, shard, node uint64) (*pb.ExplainPlacementResponse, error)
}

// Config says what Examine examines.
type Config struct {
	Cluster   Cluster
	Plaintext bool               // the cluster is reached without TLS
	ErrorText func(error) string // words an error of Cluster for a finding
}

// clusterState is what rules judge.
type clusterState struct {
	before, now     *pb.StatusResponse // the two samples
	nowUnix         uint64             // time of the second sample, in seconds
	operations      []*pb.Operation
	settings        []*pb.Setting
	callers         []*pb.CallerRow
	placementRuns   bool
	explanations    map[uint64]string // by placement, of the shards that need something
	pins            []*pb.PinInfo
	metaShardErrors []string // different errors of requests to the meta shard
	plaintext       bool
}

// Examine takes two samples of a cluster, two seconds apart, and returns the second one and the findings, the
// most severe first. It fails if no node answers. What the meta shard does not answer is a finding.
func Examine(ctx context.Context, cfg Config) (status *pb.StatusResponse, found []Finding, err error) {
	s := &clusterState{plaintext: cfg.Plaintext}
	if s.before, err = cfg.Cluster.StatusWithShards(ctx); err != nil {
		return nil, nil, err
	}
	select {
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	case <-time.After(sampleInterval):
	}
	if s.now, err = cfg.Cluster.StatusWithShards(ctx); err != nil {
		return nil, nil, err
	}
	s.nowUnix = uint64(max(0, time.Now().Unix()))
	var reads sync.WaitGroup
	reads.Go(func() { s.callers = readCallers(ctx, cfg.Cluster) })
	s.readMetaShard(ctx, cfg)
	reads.Wait()
	return s.now, runChecks(s), nil
}

// readMetaShard reads what the meta shard records and what its leader knows, all at once: without an
// answer each request takes its whole timeout.
func (s *clusterState) readMetaShard(ctx context.Context, cfg Config) {
	var reads sync.WaitGroup
	var errs [3]error
	reads.Go(func() {
		r, err := cfg.Cluster.ListOperations(ctx)
		s.operations, errs[0] = r.GetOperations(), err
	})
	reads.Go(func() {
		r, err := cfg.Cluster.ListSettings(ctx)
		s.settings, errs[1] = r.GetSettings(), err
	})
	reads.Go(func() {
		r, err := cfg.Cluster.ExplainPlacement(ctx, 0, 0)
		s.placementRuns, s.explanations, errs[2] = r.GetRunning(), map[uint64]string{}, err
		s.pins = r.GetPins()
		for _, note := range r.GetShards() {
			s.explanations[note.GetId()] = note.GetText()
		}
	})
	reads.Wait()
	for _, err := range errs {
		if err != nil && !slices.Contains(s.metaShardErrors, cfg.ErrorText(err)) {
			s.metaShardErrors = append(s.metaShardErrors, cfg.ErrorText(err))
		}
	}
}

// metaShardServes reports whether the meta shard has a leader. Without one, nothing is known of
// settings, operations and placement, and each of them would be a finding of its own.
func (s *clusterState) metaShardServes() bool {
	return slices.ContainsFunc(s.now.GetShardInfos(), func(sh *pb.ShardInfo) bool {
		return shardID(sh) == uint64(shard.MetaID) && sh.GetLeaderNode() != 0
	})
}

// setting returns the value of a setting, or "" if it is unknown.
func (s *clusterState) setting(name string) string {
	for _, setting := range s.settings {
		if setting.GetName() == name {
			return setting.GetValue()
		}
	}
	return ""
}

func (s *clusterState) paused() bool { return s.setting(catalog.PlacementPaused) == "true" }

// findNode returns the report of a node, or nil if the sample does not contain one.
func findNode(sample *pb.StatusResponse, id uint64) *pb.NodeInfo {
	for _, n := range sample.GetNodeInfos() {
		if n.GetId() == id {
			return n
		}
	}
	return nil
}
