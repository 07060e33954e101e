package client

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/kiloraft/kiloraft/internal/env/prod"
	"github.com/kiloraft/kiloraft/router"
	"github.com/kiloraft/kiloraft/shard"
)

// Options of Open.
type Options struct {
	Endpoints   []string      // addresses of some nodes, host:port; unless Dialer is set, also URLs and lists with commas
	DialTimeout time.Duration // how long Open waits for an endpoint; 0: 5 s
	Logger      *slog.Logger  // nil: slog.Default
	CacheShards int           // bound of the route cache; 0: 65,536

	// Timeout is how long the cluster may take for one request; 0: until the context of the call
	// ends. A scan makes a request for each page. It may take hours while the cluster answers,
	// and the caller may pause between its rows. The time includes the wait for a request that
	// calls share, and a call ends with its first request that times out. There is no limit on
	// the wait for a lock's holder, or for the next event of a watch. A watch from now may wait
	// three seconds for an unavailable shard, and then opens.
	Timeout time.Duration

	// CertsDir is a folder of certificates as `kiloraft cert` makes it: ca.crt and those of
	// clients. Connections are then mutual TLS, and the certificates may be replaced while the
	// client is open. Without it and without TLS they are in plaintext, to loopback addresses only.
	CertsDir string
	// CertName selects client.NAME.crt among several.
	CertName string
	// User and Password are what the client logs in with while the cluster's authentication is on. They override the common name
	// of the certificate. While authentication is off they are ignored.
	User, Password string
	// Dialer replaces the gRPC connections; nil: gRPC, with CertsDir, TLS and User if these are set. Close
	// closes it if it is an io.Closer.
	Dialer router.Dialer

	// MaxRetries bounds how often a write is sent again after a lost answer. The write takes
	// effect once, however often it is sent. 0: 16; negative: never, such a write ends with
	// ErrUndetermined. Only retries after lost answers count. After an error which proves that
	// the attempt had no effect, the client sends the write again until the context ends.
	// WithRetries changes it for one call.
	MaxRetries int

	// TLS replaces CertsDir for certificates that are not files, such as those of a secret manager. It needs RootCAs,
	// and Certificates or GetClientCertificate. The latter is called for each connection, so it may return a renewed
	// one. Without ServerName each node's certificate must name the host that was dialled. Open keeps a copy.
	TLS *tls.Config

	// OnCall, if not nil, is a hook for metrics and traces. It is called once for each call of the program that can
	// make requests, with that call's context, just before the call returns. What the client does within a call, or in
	// the background, is not reported on its own. The hook runs on the caller's goroutine, so it must be quick and safe
	// for concurrent use.
	//
	// A sequence, such as that of Scan, is reported when its loop ends, and the duration includes the loop's body.
	// Watch is reported when the watch has begun, and Watcher.Next is not reported. The duration of Session.Lock
	// includes the wait for earlier holders.
	OnCall func(ctx context.Context, call CallInfo)

	// TraceParent, if not nil, returns the span of a call's context as the header traceparent of W3C Trace Context, or
	// "" if there is none. A node with tracing makes a child span for each request of a sampled call. Watches, and
	// requests that calls share, have no parent. The function is called for each request, so it must be quick and safe
	// for concurrent use. Nothing is sent before cluster version 16.
	TraceParent func(ctx context.Context) string
}

const defaultDialTimeout = 5 * time.Second

// Client reads and writes the keys of one cluster. It is safe for concurrent use. Its methods
// return an *OpError or a *LeaseError, which wrap the errors of this package:
// errors.Is and errors.As find them.
type Client struct {
	*shared
	keys  *namespace
	owner bool // Open has returned this client, so Close ends the shared state

	onCall func(context.Context, CallInfo) // of Options; nil within a call
	report *callReport                     // of the call for which this client works; nil: none is reported
}

// shared is what a client has in common with those that are derived from it.
type shared struct {
	timeout     time.Duration                // of Options
	traceParent func(context.Context) string // of Options
	router      *router.Router
	// env and dialer are closed by Close; nil in a client of FromRouter.
	env    *prod.Env
	dialer router.Dialer

	questions  revisionQuestions
	contenders contenders
	sessions   sessions
	ttlClasses sync.Map      // has a *ttlClass for the TTL of its leases
	searches   chan struct{} // has an element for each lastDetached that reads events
}

// FromRouter returns a client that uses a router that the caller owns: Close does nothing. The
// router's environment must run steps by itself, as the production one does, and keep running
// until the router's Close has ended the calls that wait.
func FromRouter(r *router.Router) *Client {
	return &Client{shared: &shared{router: r, searches: make(chan struct{}, searchesMax)}, keys: allKeys}
}

// Open connects to a cluster. It fails with an UnreachableError if no endpoint answers within
// DialTimeout or before ctx ends, with a MixedClustersError if endpoints belong to different
// clusters, and with a DeniedError if no endpoint accepts the client's certificate or password, or
// the client their certificates.
func Open(ctx context.Context, o Options) (*Client, error) {
	if len(o.Endpoints) == 0 {
		return nil, errNoEndpoints()
	}
	if o.DialTimeout <= 0 {
		o.DialTimeout = defaultDialTimeout
	}
	if err := o.setDialer(); err != nil {
		return nil, err
	}
	environment := prod.New()
	c := FromRouter(router.New(router.Config{Env: environment, Dialer: o.Dialer, Endpoints: o.Endpoints,
		Logger: o.Logger, CacheShards: o.CacheShards, MaxRetries: o.MaxRetries, Timeout: o.Timeout,
		DeniedIsFinal: true}))
	c.env, c.dialer, c.timeout = environment, o.Dialer, o.Timeout
	c.owner, c.onCall, c.traceParent = true, o.OnCall, o.TraceParent
	if err := c.waitOpened(ctx, o.DialTimeout); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// waitOpened returns once the router has found its cluster.
func (c *Client) waitOpened(ctx context.Context, timeout time.Duration) error {
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	opened := make(chan error, 1)
	c.router.WhenOpened(func(err error) { opened <- err })
	select {
	case err := <-opened:
		return err
	case <-ctx.Done():
		return &UnreachableError{Cause: ctx.Err(), Answers: c.router.EndpointAnswers()}
	}
}

// Close ends all calls with ErrClosed, which is also ErrUndetermined for writes that may have been
// sent, and releases all resources. Sessions end, and their leases expire. Closing twice is harmless.
// The Close of a client that WithPrefix has returned does nothing.
func (c *Client) Close() error {
	if !c.owner {
		return nil
	}
	c.sessions.close()
	closed := make(chan struct{})
	if !c.router.Shutdown(func() { close(closed) }) {
		return nil
	}
	<-closed
	var err error
	if d, ok := c.dialer.(io.Closer); ok {
		err = d.Close()
	}
	c.env.Close()
	return err
}

// Cluster returns the ID of the cluster that the client is connected to.
func (c *Client) Cluster() shard.ClusterID { return c.router.Cluster() }

// Router returns the router that the client uses, for its statistics.
func (c *Client) Router() *router.Router { return c.router }

// KeyValue is a key with its value, and the revision of the write that made it.
type KeyValue struct {
	Key      []byte
	Value    []byte
	Revision Revision
	KeyMeta  // zero if Revision is
}

// Get reads the latest value of a key, or an older one with AtRevision. It fails with ErrNotFound
// if the key has no value. The result's key is the caller's slice; its value belongs to the
// caller.
func (c *Client) Get(ctx context.Context, key []byte, opts ...CallOption) (_ KeyValue, err error) {
	c, report := c.observe(ctx, "Get")
	defer report.end(&err)
	o, err := collectOptions(takesRevision|takesAnyReplica|takesStale|takesReport|takesKeysOnly|takesTentative, opts)
	var res shard.Result
	if err == nil {
		res, err = c.get(ctx, key, o)
	}
	switch {
	case err != nil:
	case !res.Found:
		err = ErrNotFound
	default:
		return KeyValue{Key: key, Value: res.Value, Revision: res.Revision, KeyMeta: res.KeyMeta}, nil
	}
	return KeyValue{}, &OpError{Op: "get", Key: key, Err: err}
}

// GetAt is Get with AtRevision.
func (c *Client) GetAt(ctx context.Context, key []byte, r Revision, opts ...CallOption) (_ KeyValue, err error) {
	c, report := c.observe(ctx, "GetAt")
	defer report.end(&err)
	return c.Get(ctx, key, append([]CallOption{AtRevision(r)}, opts...)...)
}

// Put writes a value and returns the revision of the write. It keeps neither slice.
func (c *Client) Put(ctx context.Context, key, value []byte, opts ...CallOption) (_ Revision, err error) {
	c, report := c.observe(ctx, "Put")
	defer report.end(&err)
	o, err := collectOptions(takesWrite|takesTTL, opts)
	if err == nil {
		err = c.checkKeepsLease(ctx, key, o.lease)
	}
	if err != nil {
		return 0, &OpError{Op: "put", Key: key, Err: err}
	}
	var revision Revision
	err = c.writeWithTTL(ctx, o, func(o callOptions) error {
		x, err := c.newKeyCall(key)
		if err != nil {
			return err
		}
		res, err := c.write(ctx, x, &shard.Command{Kind: shard.KindPut, Key: x.key, Value: value}, o)
		revision = res.Revision
		return err
	})
	if err != nil {
		return 0, &OpError{Op: "put", Key: key, Err: err}
	}
	return revision, nil
}

// Delete removes a key, whether it has a value or not, and returns the revision of the write.
func (c *Client) Delete(ctx context.Context, key []byte, opts ...CallOption) (_ Revision, err error) {
	c, report := c.observe(ctx, "Delete")
	defer report.end(&err)
	o, err := collectOptions(takesWrite, opts)
	var x *call
	if err == nil {
		x, err = c.newKeyCall(key)
	}
	if err != nil {
		return 0, &OpError{Op: "delete", Key: key, Err: err}
	}
	res, err := c.write(ctx, x, &shard.Command{Kind: shard.KindDelete, Key: x.key}, o)
	if err != nil {
		return 0, &OpError{Op: "delete", Key: key, Err: err}
	}
	return res.Revision, nil
}
