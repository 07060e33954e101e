package admin

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/admin/history"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/links"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/node"
	"github.com/kiloraft/kiloraft/node/join"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/storage"
)

// Config is what the service needs from its node. Its functions are called concurrently.
type Config struct {
	Rates     *ratelimit.Limiter // that Usage draws from
	Identity  storage.Identity
	Advertise string   // the node's address
	Join      []string // the addresses at which the node was told to find its cluster
	Node      Node
	Store     Store
	Router    Router
	Catalog   *catalog.Catalog
	Peers     Peers
	History   *history.Service
	Logger    *slog.Logger
	// Stopping is closed when the node stops. That ends the work that the service does by itself.
	Stopping <-chan struct{}
	// Info returns what the node says of itself.
	Info func() *pb.InfoResponse
	// SupportedBy reports whether another node is heard at present.
	SupportedBy func(shard.NodeID) bool
	// Roster returns the node's copy of the members of `kiloraft etcd`.
	Roster func() catalog.Roster
	// StoredLocality returns a node's locality according to the local replica of the meta shard, or "".
	StoredLocality func(shard.NodeID) shard.Locality
	// Founding returns why a new cluster does not serve yet, or nil.
	Founding func() error
	// MayBeStandby reports whether the node has a sign that the cluster does not serve.
	MayBeStandby func() bool
	// UnixNow returns the wall clock, for records that operators read.
	UnixNow func() uint64
	// MemberSettings has the values that a member of `kiloraft etcd` sets by itself, by name. Other nodes have none.
	MemberSettings map[string]string
	// ElectionTimeout extends the timeouts of commands to shards.
	ElectionTimeout retry.ElectionTimeout
}

// Node is the part of *node.Node that the service uses.
type Node interface {
	Address(shard.NodeID) string
	ClusterVersions() clusterversion.State
	Policy() *node.PolicyCopy
	Limits() *node.LimitsCopy
	Addresses() map[shard.NodeID]string
	Revisions() replica.RevisionClient
	Report(node.ReportQuery) *pb.NodeReportResponse
	Explain(q node.ReportQuery, report *pb.NodeReportResponse, done func(*pb.NodeReportResponse))
	SplitShard(q shard.SplitRequest, done func(after []shard.Descriptor, err error))
	Finalize(o node.FinalizeOptions, done func(node.Finalization, error))
}

// Store is the part of *replica.Store that the service uses.
type Store interface {
	Replicas() []*replica.Replica
	InspectKey(key []byte) (replica.Inspection, error)
	CheckConsistency(id shard.ID, done func(index uint64, err error))
}

// Router sends commands with the role of a node, as the node's *router.Router does.
type Router interface {
	Do(cmd shard.Command, timeout time.Duration, done func(shard.Result, error)) (cancel func())
	Locate(keys []shard.KeyRange, timeout time.Duration, done func(spans []shard.Span, err error))
	BeginRestore(restore shard.Restore, span shard.Span, timeout time.Duration, done func(error)) (cancel func())
	CancelRestore(id shard.RestoreID, span shard.Span, timeout time.Duration, done func(error)) (cancel func())
	EndRestore(id shard.RestoreID, span shard.Span, timeout time.Duration, done func(error)) (cancel func())
}

// Peers is the part of node.Peers that the service uses.
type Peers interface {
	join.Introducer
	Report(address string, q node.ReportQuery, timeout time.Duration, done func(*pb.NodeReportResponse, error))
	SplitShard(address string, q shard.SplitRequest, timeout time.Duration, done func(after []shard.Descriptor, err error))
	TransferLeadership(address string, id shard.ID, target shard.ReplicaID, timeout time.Duration, done func(error))
	RefreshLimits(address string, timeout time.Duration, done func(error))
}

// Service implements pb.ClusterServer and pb.AdminServer. It is safe for concurrent use.
type Service struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedDiagnosisServer
	pb.UnimplementedAdminServer
	cfg      Config
	settling atomic.Int32 // goroutines that do the work of a restore's phase

	usageCalls chan struct{} // has an element for each call of Usage that reads
}

// New returns the service of a node that has a cluster.
func New(cfg Config) *Service {
	require.Fields(cfg)
	return &Service{cfg: cfg, usageCalls: make(chan struct{}, usageCallsMax)}
}

// Info says who the node is.
func (s *Service) Info(_ context.Context, q *pb.InfoRequest) (*pb.InfoResponse, error) {
	info := s.cfg.Info()
	info.Padding = q.GetPadding()[:min(len(q.GetPadding()), links.QuestionBytes)]
	return info, nil
}

// Init refuses: the node has a cluster.
func (s *Service) Init(context.Context, *pb.InitRequest) (*pb.InitResponse, error) {
	return nil, invalidf("the node", "is node %d of cluster %v already", s.cfg.Identity.Node, s.cfg.Identity.Cluster)
}

// beforeDeadline returns the context for a change that is tried until it works. It ends shortly before the caller's
// deadline, so that the caller learns why it has not, or after ten seconds if there is none.
func beforeDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, limited := ctx.Deadline(); limited {
		return context.WithTimeout(ctx, time.Until(deadline)*9/10)
	}
	return context.WithTimeout(ctx, 10*time.Second)
}

// commandTimeout bounds a command to a shard. It is longer than an election takes.
func (s *Service) commandTimeout() time.Duration {
	return s.cfg.ElectionTimeout.Extend(10 * time.Second)
}
