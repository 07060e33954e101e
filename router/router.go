package router

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/internal/env"
	"github.com/kiloraft/kiloraft/network/retry"
	"github.com/kiloraft/kiloraft/router/ownwrites"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// Config of a Router.
type Config struct {
	Env       env.Env
	Dialer    Dialer
	Endpoints []string        // addresses of some nodes, host:port
	Cluster   shard.ClusterID // zero: that of the first endpoint that answers
	Logger    *slog.Logger    // nil: slog.Default

	CacheShards   int // bound of the route cache; 0: 65,536
	QueueBytesMax int // bound of the outstanding requests in bytes; 0: 256 MiB
	QueueOpsMax   int // bound of the number of outstanding requests; 0: 1,000,000

	// MaxRetries bounds how often a write is sent again after a lost answer; 0: 16; negative:
	// never. Only these retries count. After an error which proves that the attempt had no
	// effect, the write is sent again until its deadline. (Retries after shard.ErrStopped are
	// limited, too.)
	MaxRetries int
	// Timeout of requests that name none; 0: none.
	Timeout time.Duration

	// DeniedIsFinal closes the router if at first contact every endpoint that is asked answers
	// with a shard.DeniedError. Otherwise it asks again: certificates may change.
	DeniedIsFinal bool
	// RestoringIsFinal ends a request with shard.ErrRestoring. Otherwise it waits for the end of the restore, as watches
	// always do. Nodes set it, so that etcd's clients learn the cause before their deadlines.
	RestoringIsFinal bool
	// RoundTrip extends the timeouts of new connections. Only nodes measure it; nil: none is known.
	RoundTrip *retry.RoundTrip
	// LocalReplica returns the replica on the router's own node that serves a read at a revision without asking, and
	// its descriptor, or nil. The read begins at a full key, or in reverse below it. Only nodes set it.
	LocalReplica func(key []byte, reverse bool, revision shard.Revision) (shard.ReplicaID, *shard.Descriptor)
	// Voucher returns a voucher for requests that are sent to another node now, or the zero value. It must not block.
	// Only nodes set it.
	Voucher func(target shard.NodeID) shard.Voucher
	// Vouch confirms the leaders of another node up to the newest revision that the router's own node knows. It must
	// not block. Only the watch routers of nodes set it.
	Vouch func(target shard.NodeID)
	// SuppliesValues reports whether the Dialer can put back the values that a shard's leader omits from events
	// (shard.WatchOmitValues). Only the watch routers of nodes set it.
	SuppliesValues func(shard.ID) bool
	// OwnWrites gets each write of user keys before it is completed. Only nodes set it.
	OwnWrites *ownwrites.Log
	// HeardPolicy gets the sequence numbers of the policy that nodes send. Only nodes set it.
	HeardPolicy *policyseq.Heard
	// OnCongestion is called when a node reports that requests of this router wait long. It must not block. Only
	// nodes set it. Their requests may then wait up to a minute, despite Timeout. Other routers hold large requests
	// back instead.
	OnCongestion func()
	// DirectOnly keeps the router from reaching nodes through its endpoints, also with a RelayDialer.
	// Nodes set it: they need each other's own addresses anyway.
	DirectOnly bool
}

const (
	defaultCacheShards   = 65_536
	defaultQueueBytesMax = 256 << 20
	defaultQueueOpsMax   = 1_000_000
	defaultMaxRetries    = 16
)

// Router sends commands to the leaders of their shards, and sends them again until there is
// an outcome. Its methods are safe for concurrent use; none of them blocks.
//
// All state but the inbox and the nodes' queues belongs to the turn (turn.go), which runs on
// one queue of the environment.
//
// The lock of the inbox and that of a node are never held together, and no callback is called
// under either.
type Router struct {
	cfg       Config
	queue     env.Queue
	turnStep  func()               // turn
	timerStep func()               // envTimerExpired
	clock     func() time.Duration // stands still during suspend, as Env's timers do
	log       *slog.Logger
	session   shard.Session

	sequence atomic.Uint64 // of operation IDs
	watches  atomic.Uint64 // number of the last watch
	newest   atomic.Uint64 // newest revision that the session knows: later writes start from it
	// outstanding counts the requests that were submitted and are not completed.
	outstanding struct{ requests, bytes atomic.Int64 }
	stats       counters

	inbox  inbox
	shared struct { // read by callers
		sync.Mutex
		addresses map[shard.NodeID]string
		cluster   shard.ClusterID
		active    clusterversion.Version // the highest that a node has named
		askedAt   time.Duration          // see RequestVersion
		failures  map[string]string      // last error of each address, see EndpointAnswers
		meta      *Route                 // of the meta shard; nil: not known
	}

	// Owned by the turn:
	batch       batch // taken from the inbox
	now         time.Duration
	cluster     shard.ClusterID
	ready       bool  // the cluster and its meta shard are known
	fatal       error // ends every request
	loginError  error // ErrLoginFailed, if that has ended a stream and none was accepted since
	routes      *Cache
	nodes       map[shard.NodeID]*node
	failovers   uint32      // counts the reports of unreachable nodes
	getsReports bool        // nodes tell this router which others are unreachable
	connections int         // open, or being opened
	streams     uint64      // number of the last stream
	rotation    int         // counts reads that any replica may serve, to alternate between voters
	flushNodes  []*node     // whose queues are flushed at the end of the turn
	unready     requestList // wait for the first contact
	unrouted    requestList // wait for the directory
	backingOff  requestList // wait for their backoff timer
	rateQueues  rateQueues  // of those that wait for a rate
	finished    []*Request  // completed at the end of the turn
	watchesDue  []*Watch    // served at the end of the turn
	outage      outage
	setbacks    [setbacksMax]setback
	window      requestWindow
	directory   directory
	discovery   discovery
	listening   listening
	relaying    relaying
	timers      timerWheel
	envTimer    env.Timer     // of the earliest timer; nil: none
	envTimerAt  time.Duration // while envTimer is not nil
	expired     []*timer      // scratch
	responses   []response    // scratch
}

// New returns a router that looks for its cluster. The caller closes it.
func New(cfg Config) *Router {
	setDefault := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	setDefault(&cfg.CacheShards, defaultCacheShards)
	setDefault(&cfg.QueueBytesMax, defaultQueueBytesMax)
	setDefault(&cfg.QueueOpsMax, defaultQueueOpsMax)
	if cfg.MaxRetries == 0 {
		cfg.MaxRetries = defaultMaxRetries
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	r := &Router{
		cfg:     cfg,
		queue:   cfg.Env.NewQueue("router"),
		clock:   env.Stopwatch(cfg.Env),
		log:     cfg.Logger,
		session: shard.Session(cfg.Env.Uint64() | 1), // never 0
		cluster: cfg.Cluster,
		// Every lookup in the directory uses the meta shard's route, which shares the
		// cache: a bound of a few keeps it from being evicted in between.
		routes: NewCache(max(cfg.CacheShards, 8)),
		nodes:  map[shard.NodeID]*node{},
	}
	r.turnStep, r.timerStep = r.turn, r.envTimerExpired
	r.shared.addresses = map[shard.NodeID]string{}
	if cfg.OnCongestion == nil {
		r.window.init(r)
		r.cfg.OnCongestion = r.window.monitor.NoteCongestion
	}
	r.discovery.init(r)
	r.relaying.init(r)
	r.listening.timer.owner = timerFunc(r.listen)
	r.post(r.firstContact)
	return r
}

// Cluster returns the ID of the router's cluster; zero before the first contact.
func (r *Router) Cluster() shard.ClusterID {
	r.shared.Lock()
	defer r.shared.Unlock()
	return r.shared.cluster
}

// IsActive reports whether a node has said that a cluster version is active. The router hears of a finalization only
// when it next has a reason to ask for the cluster's nodes, so false may be out of date.
func (r *Router) IsActive(v clusterversion.Version) bool {
	r.shared.Lock()
	defer r.shared.Unlock()
	return v <= r.shared.active
}

// versionInterval is the least time between two rounds of discovery that RequestVersion begins.
const versionInterval = time.Minute

// RequestVersion is IsActive for a caller that would use a version as soon as it is active. While it is not, the router
// asks the nodes again, at most once a minute.
func (r *Router) RequestVersion(v clusterversion.Version) (active bool) {
	r.shared.Lock()
	active = v <= r.shared.active
	due := !active && r.clock() >= r.shared.askedAt+versionInterval
	if due {
		r.shared.askedAt = r.clock()
	}
	r.shared.Unlock()
	if due {
		r.post(r.refresh)
	}
	return active
}

// NewestRevision returns the newest revision that the router has received, or 0. No completed request has a newer one.
func (r *Router) NewestRevision() shard.Revision { return shard.Revision(r.newest.Load()) }

// Meta returns the meta shard as far as the router knows it, and the node that leads it (0:
// not known). ok is false before the first contact.
func (r *Router) Meta() (d shard.Descriptor, leader shard.NodeID, ok bool) {
	r.shared.Lock()
	defer r.shared.Unlock()
	if r.shared.meta == nil {
		return shard.Descriptor{}, 0, false
	}
	return r.shared.meta.Descriptor, r.shared.meta.Leader.Node, true
}

// MetaLeader returns the node that leads the meta shard as far as the router knows (0: not known), and its term.
func (r *Router) MetaLeader() (leader shard.NodeID, term uint64) {
	r.shared.Lock()
	defer r.shared.Unlock()
	if r.shared.meta == nil {
		return 0, 0
	}
	return r.shared.meta.Leader.Node, r.shared.meta.Term
}

// publishMeta makes the route of the meta shard known to callers of Meta.
func (r *Router) publishMeta() {
	route, ok := r.routes.Shard(shard.MetaID)
	if !ok {
		return
	}
	r.shared.Lock()
	r.shared.meta = route
	r.shared.Unlock()
}

// Options change how one command is carried out.
type Options struct {
	Timeout    time.Duration // 0: the router's
	MaxRetries int           // see Config; 0: the router's
	// Operation, if its ID is not zero, makes a write in the user keyspace, or a grant, that operation.
	// A delete-range must then lie within one shard, and ends with shard.ErrSpansShards
	// otherwise.
	Operation Operation
	// OneShard ends a scan whose range is not within one shard with shard.ErrSpansShards,
	// before anything is read.
	OneShard bool
	// PreferLeader sends a stale read at a revision to the nearest replica only if that is much nearer than the leader.
	PreferLeader bool
	// Node, if it is not 0, sends a command that changes nothing to that node instead of a shard. Every
	// refusal ends it. The error is shard.ErrUnavailable if the node cannot be reached now.
	Node shard.NodeID
	// OnBehalfOf is the context of the call for which a node writes, or nil. The write ends with the error of its user's
	// check if that user has lost a right. It needs Config.HeardPolicy.
	OnBehalfOf policyseq.Context
	// User is shard.Request.User. Only a node sets it, from cluster version 16 on.
	User string
	// TraceParent is shard.Request.TraceParent. It is dropped if it is too long, and before cluster version 16.
	TraceParent string
}

// Operation identifies one write forever. However many clients send it, it takes effect once.
type Operation struct {
	ID shard.OpID
	// StartRevision is a revision that was allocated before the operation's first attempt. The
	// write may take effect twice if it is too large.
	StartRevision shard.Revision
}

// Do carries out a command with a timeout; 0: the router's. See DoWith.
func (r *Router) Do(cmd shard.Command, timeout time.Duration, done func(shard.Result, error)) (cancel func()) {
	return r.DoWith(cmd, Options{Timeout: timeout}, done)
}

// DoWith carries out a command with full keys, in either keyspace. The router sets the
// command's ID and start revision, and keeps none of its slices.
//
// done is called exactly once, from a step; it may keep the result's slices. Its errors are
// those of package shard, a GaveUpError if the timeout passed or the caller cancelled, a
// MixedClustersError, or ErrClosed.
//
// A scan returns one page of one shard, a delete-range removes one piece within one shard;
// Resume is the shard's end if the range goes on.
//
// cancel stops waiting: done is then called with an error that is shard.ErrUndetermined if a
// write may have been sent, and context.Canceled in any case.
func (r *Router) DoWith(cmd shard.Command, options Options, done func(shard.Result, error)) (cancel func()) {
	q := &Request{completer: callback(done)}
	if err := cmd.Check(); err != nil {
		r.reject(q, err)
		return func() {}
	}
	r.prepare(q, &cmd, &options)
	if q.rangeCommand == nil {
		// The request must not keep the caller's key; the encoded one is its own.
		var own shard.Command
		if err := shard.DecodeCommand(q.command, &own); err != nil {
			r.reject(q, err)
			return func() {}
		}
		q.key = own.RoutingKey()
	}
	if err := r.Submit(q); err != nil {
		r.reject(q, err)
		return func() {}
	}
	return func() { r.Cancel(q, context.Canceled) }
}

// reject completes a request that was not submitted, from a step of its own.
func (r *Router) reject(q *Request, err error) {
	q.err = err
	r.queue.Submit(func() { q.completer.Complete(q) })
}

// NewOperationID returns an ID that no other operation has.
func (r *Router) NewOperationID() shard.OpID {
	return shard.OpID{Session: r.session, Sequence: r.sequence.Add(1)}
}

// Prepare makes q the request for a command. q must be new or reset. It keeps the command's key
// until it is done, and none of the other slices. completer is called once, when q is done after
// Submit.
func (r *Router) Prepare(q *Request, cmd *shard.Command, options *Options, completer Completer) error {
	if err := cmd.Check(); err != nil {
		return err
	}
	q.completer = completer
	r.prepare(q, cmd, options)
	return nil
}

// prepare encodes a checked command into q, whose key aliases that of cmd. Bounds of a range
// are copied.
func (r *Router) prepare(q *Request, cmd *shard.Command, options *Options) {
	cmd.Op, cmd.StartRevision, cmd.Retry = options.Operation.ID, options.Operation.StartRevision, true
	if cmd.Op == (shard.OpID{}) || !cmd.MayWrite() {
		cmd.Op, cmd.StartRevision, cmd.Retry = r.NewOperationID(), shard.Revision(r.newest.Load()), false
	}
	q.router, q.kind, q.mayWrite = r, cmd.Kind, cmd.MayWrite()
	q.check.caller, q.user = r.callerOf(q, options), options.User
	if n := len(options.TraceParent); n > 0 && n <= shard.TraceParentBytesMax && r.RequestVersion(clusterversion.V16) {
		q.traceParent = options.TraceParent
	}
	q.cost = r.heldCost(cmd)
	q.deadline.owner, q.backoff.owner = q, q
	if timeout := cmp.Or(options.Timeout, r.cfg.Timeout); timeout > 0 {
		q.deadline.at = r.clock() + timeout
	}
	q.system, q.anyReplica, q.oneShard = cmd.System(), cmd.AnyReplica, options.OneShard
	if options.Timeout == 0 && r.window.Window == nil && !q.system {
		q.extensionsLeft = extensionsMax
	}
	q.onlyNode, q.stale, q.preferLeader = options.Node, cmd.Stale, options.PreferLeader
	if (cmd.Kind == shard.KindGet || cmd.Kind == shard.KindScan) && !q.system && !q.oneShard {
		q.revision = cmd.Revision
	}
	if cmd.Retry {
		q.outcome = marked
	}
	q.startRevision = shard.MaxRevision
	if cmd.Kind.IsWrite() && !q.system && !cmd.Retry {
		q.startRevision = cmd.StartRevision
	}
	if q.retriesLeft = options.MaxRetries; q.retriesLeft == 0 {
		q.retriesLeft = r.cfg.MaxRetries
	}
	if cmd.Kind.IsRange() {
		own := *cmd
		own.Start = append(append(make([]byte, 0, len(cmd.Start)+len(cmd.End)), cmd.Start...), cmd.End...)
		own.Start, own.End = own.Start[:len(cmd.Start):len(cmd.Start)], own.Start[len(cmd.Start):]
		own.Value = bytes.Clone(cmd.Value)
		q.rangeCommand, q.key = &own, own.RoutingKey()
		q.part = shard.Span{Start: own.Start, End: own.End}
		q.size = requestBytes + len(own.Start) + len(own.End) + len(own.Value)
		if cmd.Retry {
			q.command = shard.AppendCommand(q.command[:0], &own)
		}
		return
	}
	if need := commandOverhead + len(cmd.Key) + len(cmd.Value) + len(cmd.Expect); cap(q.command) < need {
		q.command = make([]byte, 0, need)
	}
	q.command = shard.AppendCommand(q.command[:0], cmd)
	q.key = cmd.RoutingKey()
	q.writesOneKey = cmd.Kind == shard.KindPut || cmd.Kind == shard.KindDelete || cmd.GuardedKey() != nil
	q.size = requestBytes + len(q.command)
}

const (
	// requestBytes is roughly what a request costs in memory beyond its command.
	requestBytes = 512
	// commandOverhead bounds what the encoding of a command adds to its keys and values.
	commandOverhead = 64
)

// Submit hands prepared requests to the router, which calls their completers, possibly before
// Submit returns. After an error no request is sent and no completer is called. The error is
// shard.ErrBusy if a bound of Config is reached, or ErrClosed.
func (r *Router) Submit(requests ...*Request) error {
	bytes := 0
	for _, q := range requests {
		bytes += q.size
	}
	totalRequests, totalBytes := r.outstanding.requests.Add(int64(len(requests))), r.outstanding.bytes.Add(int64(bytes))
	err := error(shard.ErrBusy)
	if totalRequests <= int64(r.cfg.QueueOpsMax) && totalBytes <= int64(r.cfg.QueueBytesMax) {
		if err = r.addRequests(requests); err == nil {
			return nil
		}
	}
	r.release(len(requests), bytes)
	return err
}

// release subtracts requests from those that count against the bounds.
func (r *Router) release(requests, bytes int) {
	r.outstanding.requests.Add(int64(-requests))
	r.outstanding.bytes.Add(int64(-bytes))
}

// LeaderChanged tells the router who leads a shard in a term. Nodes learn that from their own replicas, before any
// request does. It does nothing unless the shard's route is cached.
func (r *Router) LeaderChanged(id shard.ID, l Leader, term uint64) {
	r.post(func() { r.setLeader(id, l, term) })
}

// AddNodeAddresses makes addresses of nodes known to the router.
func (r *Router) AddNodeAddresses(addresses map[shard.NodeID]string) {
	addresses = maps.Clone(addresses)
	r.post(func() { r.learnAddresses(addresses) })
}

// NodeAddresses returns the addresses of nodes that the router knows.
func (r *Router) NodeAddresses() map[shard.NodeID]string {
	r.shared.Lock()
	defer r.shared.Unlock()
	return maps.Clone(r.shared.addresses)
}
