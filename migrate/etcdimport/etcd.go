package etcdimport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/network/retry"
)

// Etcd says how to reach a running etcd.
type Etcd struct {
	Endpoints      []string      // host:port or URLs
	TLS            *tls.Config   // nil: plaintext, unless the URLs say https
	User, Password string        // of a user who may read all keys, and root for the users; "": none
	Timeout        time.Duration // of a request; more than 0
	DialOptions    []grpc.DialOption
}

// ErrSourceIsKiloraft: source and target may have been confused. Nothing was changed.
var ErrSourceIsKiloraft = errors.New("the source is a Kiloraft cluster, not etcd")

var (
	errUnavailable    = errors.New("etcd does not answer")
	errCompacted      = errors.New("etcd has compacted revisions that were not copied yet")
	errNoSuchRevision = errors.New("this source lacks that revision")
)

const (
	retryBackoff = 250 * time.Millisecond
	// A page has about pageBytes, judging by the one before. etcd counts the rest of the range for each, so they are large.
	pageBytes     = 8 << 20
	pageKeysFirst = 16
	pageKeysMax   = 10_000
	// pageBytesMax is the size from which a page is refused, and asked for again with fewer keys.
	pageBytesMax   = 2 * pageBytes
	answerBytesMax = 128 << 20
)

// allKeys is both key and range_end of the range of all keys.
var allKeys = []byte{0}

// running implements source. clientv3 connects and logs in. Calls go past it: its errors do not say why a connection fails, and
// its watches buffer without a bound.
type running struct {
	client  *clientv3.Client
	conn    *grpc.ClientConn
	timeout time.Duration
	cluster atomic.Uint64 // that has answered first; 0: none yet

	anonymous bool // it shows neither a user nor a certificate

	downloaded   etcdsnapshot.Auth // of the last snapshot
	downloadedAt time.Time
}

// connect returns a source whose client the caller closes.
func connect(ctx context.Context, e Etcd) (*running, error) {
	cfg := clientv3.Config{Context: ctx, Endpoints: e.Endpoints, TLS: e.TLS, Logger: zap.NewNop(),
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: e.Timeout, DialOptions: e.DialOptions}
	if err := probe(ctx, cfg, e.Timeout); err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(e.Endpoints, ","), err)
	}
	cfg.Username, cfg.Password, cfg.DialTimeout = e.User, e.Password, e.Timeout
	c, err := clientv3.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("log in to etcd: %w", err)
	}
	return &running{client: c, conn: c.ActiveConnection(), timeout: e.Timeout,
		anonymous: e.User == "" && e.TLS == nil}, nil
}

// probe checks that a server answers, and that it is not Kiloraft.
func probe(ctx context.Context, cfg clientv3.Config, timeout time.Duration) error {
	c, err := clientv3.New(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = call(ctx, timeout, kiloraftpb.NewClusterClient(c.ActiveConnection()).Info, &kiloraftpb.InfoRequest{})
	switch {
	case err == nil:
		return ErrSourceIsKiloraft
	case errors.Is(err, errUnavailable):
		return err
	}
	return ctx.Err()
}

// call repeats a call for up to timeout while etcd is unavailable.
func call[Q, R any](ctx context.Context, timeout time.Duration, method func(context.Context, *Q, ...grpc.CallOption) (*R, error), q *Q) (*R, error) {
	limited, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), timeout)
	defer cancel()
	for {
		r, err := method(limited, q, grpc.MaxCallRecvMsgSize(answerBytesMax))
		if err == nil {
			return r, nil
		}
		if status.Code(err) != codes.Unavailable || retry.Sleep(limited, retryBackoff) != nil {
			return nil, sourceError(ctx, err)
		}
	}
}

// refusedError is an answer of etcd that a retry does not change.
type refusedError struct{ status *status.Status }

func (e *refusedError) Error() string { return "read from etcd: " + e.status.Message() }

func refusedWith(err error, code codes.Code) bool {
	e, ok := errors.AsType[*refusedError](err)
	return ok && e.status.Code() == code
}

func sourceError(ctx context.Context, err error) error {
	switch s := status.Convert(err); {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted):
		return errCompacted
	case s.Code() == codes.Unavailable || s.Code() == codes.DeadlineExceeded || s.Code() == codes.Canceled:
		return fmt.Errorf("%w: %s", errUnavailable, s.Message())
	default:
		return &refusedError{s}
	}
}

// revision returns the newest revision.
func (s *running) revision(ctx context.Context) (int64, error) {
	r, err := call(ctx, s.timeout, pb.NewKVClient(s.conn).Range, &pb.RangeRequest{Key: allKeys, CountOnly: true})
	if err != nil {
		return 0, err
	}
	if err := s.checkCluster(r.Header); err != nil {
		return 0, err
	}
	return r.GetHeader().GetRevision(), nil
}

func (s *running) checkCluster(h *pb.ResponseHeader) error {
	s.cluster.CompareAndSwap(0, h.GetClusterId())
	if first := s.cluster.Load(); h.GetClusterId() != first {
		return fmt.Errorf("the source was etcd cluster %x, and now %x answers", first, h.GetClusterId())
	}
	return nil
}

func (s *running) keys(ctx context.Context, at int64, visit func(*mvccpb.KeyValue, int64) error) (int64, error) {
	newest, err := s.revision(ctx)
	if err != nil {
		return 0, err
	}
	if at > newest {
		return 0, fmt.Errorf("%w: it has only reached %s", errNoSuchRevision, words.Count(newest))
	}
	revision := cmp.Or(at, newest)
	pages := s.pages()
	for start, total := allKeys, int64(0); start != nil; {
		page, next, err := pages.Read(ctx, start, revision)
		if err != nil {
			return 0, err
		}
		start, total = next, max(total, page.Count)
		for _, kv := range page.Kvs {
			if err := visit(kv, total); err != nil {
				return 0, err
			}
		}
	}
	return revision, nil
}

// Pages reads keys in pages of about pageBytes. It is not safe for concurrent use.
type Pages struct {
	etcd  *running
	limit int64
}

func (s *running) pages() *Pages { return &Pages{etcd: s, limit: pageKeysFirst} }

// Read returns the page that begins at a key, and the start of the next one or nil.
func (p *Pages) Read(ctx context.Context, start []byte, at int64) (page *pb.RangeResponse, next []byte, err error) {
	for {
		q := &pb.RangeRequest{Key: start, RangeEnd: allKeys, Revision: at, Limit: p.limit}
		page, err = call(ctx, p.etcd.timeout, p.etcd.readPage, q)
		if refusedWith(err, codes.ResourceExhausted) && p.limit > 1 {
			p.limit = max(p.limit/16, 1)
			continue
		}
		if err != nil || !page.More || len(page.Kvs) == 0 {
			return page, nil, err
		}
		p.limit = min(1+p.limit*pageBytes/int64(proto.Size(page)), 2*p.limit, pageKeysMax)
		return page, append(bytes.Clone(page.Kvs[len(page.Kvs)-1].Key), 0), nil
	}
}

func (s *running) readPage(ctx context.Context, q *pb.RangeRequest, o ...grpc.CallOption) (*pb.RangeResponse, error) {
	if q.Limit > 1 {
		o = append(o, grpc.MaxCallRecvMsgSize(pageBytesMax))
	}
	return pb.NewKVClient(s.conn).Range(ctx, q, o...)
}

func (s *running) voters(ctx context.Context) (voters int, err error) {
	r, err := call(ctx, s.timeout, pb.NewClusterClient(s.conn).MemberList, &pb.MemberListRequest{})
	for _, m := range r.GetMembers() {
		if !m.IsLearner {
			voters++
		}
	}
	return voters, err
}

func (s *running) leaseIDs(ctx context.Context) (ids []int64, err error) {
	r, err := call(ctx, s.timeout, pb.NewLeaseClient(s.conn).LeaseLeases, &pb.LeaseLeasesRequest{})
	for _, l := range r.GetLeases() {
		ids = append(ids, l.ID)
	}
	return ids, err
}

func (s *running) leaseTTL(ctx context.Context, id int64) (int64, error) {
	r, err := call(ctx, s.timeout, pb.NewLeaseClient(s.conn).LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id})
	return r.GetGrantedTTL(), err
}

// watch passes the events from a revision on to deliver, whole revisions at a time. It returns why it has ended.
func (s *running) watch(ctx context.Context, start int64, deliver func(*pb.WatchResponse) error) error {
	return s.watchWith(ctx, &pb.WatchCreateRequest{Key: allKeys, RangeEnd: allKeys, StartRevision: start}, deliver)
}

func (s *running) watchWith(
	ctx context.Context, create *pb.WatchCreateRequest, deliver func(*pb.WatchResponse) error,
) error {
	stream, err := pb.NewWatchClient(s.conn).Watch(clientv3.WithRequireLeader(ctx), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return sourceError(ctx, err)
	}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv returns the error
	for {
		r, err := stream.Recv()
		switch {
		case err != nil:
			return fmt.Errorf("%w: %s", errUnavailable, status.Convert(err).Message())
		case r.CompactRevision != 0:
			return errCompacted
		case r.Canceled:
			return fmt.Errorf("etcd has cancelled the watch: %s", r.CancelReason)
		}
		if err := deliver(r); err != nil {
			return err
		}
	}
}

func (*running) isLive() bool { return true }

func (*running) savedAt() time.Time { return time.Time{} }
