package etcdapi

import (
	"context"
	"encoding/binary"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/access/overload"
	"github.com/kiloraft/kiloraft/access/ratelimit"
	"github.com/kiloraft/kiloraft/access/refusals"
	"github.com/kiloraft/kiloraft/api/concurrencypb"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/require"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/replica"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/admission"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/calls"
	"github.com/kiloraft/kiloraft/shard"
)

// Config is what the services need from their node. Its functions are called concurrently. All are required, except
// where a comment says what nil means.
type Config struct {
	Client  *client.Client // the node's own
	Cluster shard.ClusterID
	Node    shard.NodeID
	Member  Member
	Log     *slog.Logger // for the progress of snapshots, refused watches, and connections that it closes
	// Members, if it is not nil, serves etcd's calls that list and change members.
	Members Members
	// MemberLimits, if it is not nil, has the limits of etcd's flags.
	MemberLimits *member.Limits
	// ProgressInterval is the time between two progress notifications of an idle watch; 0: five seconds.
	ProgressInterval time.Duration
	// BulkClient returns a second client with connections of its own, always the same. It is for the watches of connections that
	// have many.
	BulkClient func() *client.Client
	// WatchClient is like BulkClient, for all other watches. Their events then delay no call.
	WatchClient func() *client.Client
	// MemoryBytes is the node's --memory. The budget of calls and their responses is half of it, and at least 256 MiB. Watches get
	// a third, or more on a small node. A quarter of that again is for what they share, and another for the
	// events of a full budget. One answer at a time may have twice the budget of calls, beside it, or more if
	// UsableBytes allows that.
	MemoryBytes int64
	// BytesMax, unless it is 0, lowers that budget to what a container can hold, but not below 48 MiB.
	BytesMax int64
	// UsableBytes returns the size to which the process could grow now. It is called only for very large answers.
	UsableBytes func() int64
	// OnMemory, if it is not nil, is told how much of the budget calls hold, in steps of 16 MiB and at most twice a second.
	OnMemory func(bytes int64)
	// Identify returns the caller if it may call a method. Interceptors do not see the unary calls of this package.
	Identify func(ctx context.Context, method string) (authn.Caller, error)
	// Authenticator and Policy serve the Auth service. Snapshots have the policy, too.
	Authenticator *authn.Authenticator
	Policy        Policy
	// Rates has the buckets that calls draw from.
	Rates *ratelimit.Limiter
	// Calls records the calls.
	Calls *calls.Recorder
	// Refusals is told of the calls that a limit refuses.
	Refusals *refusals.Log
	// Overload has the node's evidence of congestion.
	Overload *overload.Monitor
	// RequestedCompaction returns the newest revision up to which a client or an import has asked to compact.
	RequestedCompaction func(ctx context.Context) (client.Revision, error)
	// CompactionSpread returns the time after which all nodes refuse native reads of a compacted revision.
	CompactionSpread func() time.Duration
	// Gate is the node's cluster version.
	Gate *clusterversion.Gate
	// MetaLeader returns the node that leads the meta shard (0: unknown), and its term. It does not block.
	MetaLeader func() (leader shard.NodeID, term uint64)
	// KnownRevision returns the newest revision that the node knows of. It does not block.
	KnownRevision func() client.Revision
	// SpansShards reports whether [start, end) is known to lie in more than n shards. A nil end is unbounded.
	SpansShards func(start, end []byte, n int) bool
	// Compactions lets a serializable read at a revision do without the oracle.
	Compactions Compactions
	// ShardMap tells how a transaction or a range is best sent.
	ShardMap ShardMap
	// LocalReader lets the node's own replicas serve reads.
	LocalReader *replica.LocalReader
	// RoundTrip is the time to the farthest node.
	RoundTrip *retry.RoundTrip
	// NewestRevision is a faster Client.Revision, which a standby refuses too.
	NewestRevision func(context.Context) (client.Revision, error)
	// PollLeader fails unless the meta shard has a leader that serves.
	PollLeader func(context.Context) error
	// Partitioned reports whether the node has no path to leaders that other nodes reach. It does not
	// block. The services find out by themselves that the meta shard does not answer.
	Partitioned func() bool
	// ElectionTimeout returns how long a silent leader is kept. Calls wait for it that much longer.
	ElectionTimeout func() time.Duration
	// QuotaBytes returns the size up to which the store can grow.
	QuotaBytes func() int64
	// Corrupt returns the nodes that have the alarm CORRUPT.
	Corrupt func() []shard.NodeID
	// NoSpace is the same for the alarm NOSPACE.
	NoSpace func() []shard.NodeID
	// Stopping is closed when clients should leave the node.
	Stopping <-chan struct{}
	// While MayBeStandby is true, each call asks ReadStandby whether the cluster serves.
	MayBeStandby *atomic.Bool
	ReadStandby  func(context.Context) (*standbypb.Record, error)
}

// Server is the state that the services of one node share. It is safe for concurrent use.
type Server struct {
	cfg    Config
	client *client.Client

	calls          *rpc.Server
	budget         *admission.Budget
	answerBytesMax int // that always fits; the slot may grow beyond it
	watchBudget    *admission.EvictingBudget
	watchGroups    *watchGroups
	watchWarnings  rate.Sometimes
	joinSlot       chan struct{} // has an element while a large revision is joined
	monitor        monitor
	durations      *prometheus.HistogramVec
	leaders        leaderChanges
	standby        standbyGate
}

// New returns the services of a node.
func New(cfg Config) *Server {
	require.Fields(cfg, "Members", "MemberLimits", "OnMemory")
	calls, watches := cfg.budgetBytes()
	answer := cfg.assuredAnswerBytes()
	s := &Server{
		cfg: cfg, client: cfg.Client, answerBytesMax: answer,
		budget:      admission.NewBudget(calls).WithSlot(answer, cfg.measureAnswerBytes),
		watchBudget: admission.NewEvictingBudget(watches),
		watchGroups: newWatchGroups(),
		joinSlot:    make(chan struct{}, 1),
		monitor: monitor{overload: cfg.Overload, electionTimeout: cfg.ElectionTimeout,
			calls: map[*rpc.Call]monitored{}},
		durations: newDurations(),
		standby:   standbyGate{cfg.MayBeStandby, cfg.ReadStandby},
	}
	s.watchWarnings.Interval = time.Minute
	s.budget.WithWindow(cfg.Overload, cfg.RoundTrip)
	s.calls = rpc.NewServer(s.callConfig())
	return s
}

// Register adds all services to a gRPC server.
func (s *Server) Register(target grpc.ServiceRegistrar) {
	r := s.calls.Registrar(target)
	kv := newKVService(s)
	pb.RegisterKVServer(r, kv)
	pb.RegisterClusterServer(r, s.newClusterService())
	pb.RegisterMaintenanceServer(r, newMaintenanceService(s))
	pb.RegisterAuthServer(r, &authService{Server: s})
	pb.RegisterWatchServer(r, watchService{Server: s})
	pb.RegisterLeaseServer(r, leaseService{Server: s})
	concurrencypb.RegisterLockServer(r, lockService{Server: s, kv: kv})
	concurrencypb.RegisterElectionServer(r, electionService{Server: s, kv: kv})
}

// header returns the header of a response.
func (s *Server) header(revision client.Revision) *pb.ResponseHeader {
	_, term := s.cfg.MetaLeader()
	return &pb.ResponseHeader{ClusterId: binary.BigEndian.Uint64(s.cfg.Cluster[:]), MemberId: s.memberID(s.cfg.Node),
		Revision: int64(revision), RaftTerm: max(term, 1)}
}
