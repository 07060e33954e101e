package etcdimport

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
)

// ErrCompacted is the error of a Reader that is asked for a compacted revision.
var ErrCompacted = errCompacted

// IsDenied reports whether etcd has refused a valid request because of its user, or because it has none.
func IsDenied(err error) bool {
	return refusedWith(err, codes.PermissionDenied) || refusedWith(err, codes.InvalidArgument) ||
		errors.Is(err, rpctypes.ErrAuthFailed)
}

// Reader reads a running etcd as an import does. It is safe for concurrent use, but Users not with itself.
type Reader struct {
	etcd *running

	// etcd before 3.5 does not tell whether its users have changed. These are of its last snapshot.
	users     etcdsnapshot.Auth
	usersTime time.Time
}

// Open returns a Reader, which the caller closes. It may fail with ErrSourceIsKiloraft.
func Open(ctx context.Context, e Etcd) (*Reader, error) {
	s, err := connect(ctx, e)
	if err != nil {
		return nil, err
	}
	return &Reader{etcd: s}, nil
}

// Close closes the connection.
func (r *Reader) Close() { _ = r.etcd.client.Close() }

// Conn returns the connection, which logs in by itself.
func (r *Reader) Conn() *grpc.ClientConn { return r.etcd.conn }

// Call repeats a call on Conn while etcd is unavailable, for up to the timeout.
func Call[Q, R any](
	ctx context.Context, r *Reader, method func(context.Context, *Q, ...grpc.CallOption) (*R, error), q *Q,
) (*R, error) {
	return call(ctx, r.etcd.timeout, method, q)
}

// CheckCluster fails unless an answer is of the cluster that has answered first.
func (r *Reader) CheckCluster(h *pb.ResponseHeader) error { return r.etcd.checkCluster(h) }

// Status returns that of one member.
func (r *Reader) Status(ctx context.Context) (*pb.StatusResponse, error) { return r.etcd.status(ctx) }

// IsRewound reports whether etcd's log cannot have grown from a position, as after a restore.
func (r *Reader) IsRewound(ctx context.Context, before LogPosition) (bool, error) {
	return r.etcd.isRewound(ctx, before)
}

// Pages begins a series of pages.
func (r *Reader) Pages() *Pages { return r.etcd.pages() }

// Watch passes the events from a revision on to deliver, whole revisions at a time. It returns why it has ended.
func (r *Reader) Watch(ctx context.Context, start int64, deliver func(*pb.WatchResponse) error) error {
	return r.etcd.watch(ctx, start, deliver)
}

// LeaseIDs returns the leases that one member has applied.
func (r *Reader) LeaseIDs(ctx context.Context) ([]int64, error) { return r.etcd.leaseIDs(ctx) }

// LeaseTTL returns the granted time to live in seconds, or 0 if there is no such lease.
func (r *Reader) LeaseTTL(ctx context.Context, id int64) (int64, error) {
	return r.etcd.leaseTTL(ctx, id)
}

// Users returns users and roles as auth.Policy.Export does. Those of an etcd before 3.5 may be up to ageMax old.
func (r *Reader) Users(ctx context.Context, ageMax time.Duration) ([]byte, error) {
	if r.users.Revision <= r.etcd.downloaded.Revision || time.Since(r.usersTime) >= ageMax {
		users, err := r.etcd.auth(ctx, func(Progress) {})
		if err != nil {
			return nil, err
		}
		r.users, r.usersTime = users, time.Now()
	}
	p, err := newPolicy(r.users)
	if err != nil {
		return nil, err
	}
	p.Revision = r.users.Revision
	return p.Export()
}

// UsersRevision returns the revision of the users, which Users omits if there are none. It reads a snapshot.
func (r *Reader) UsersRevision(ctx context.Context) (uint64, error) {
	users, err := r.etcd.downloadAuth(ctx, func(Progress) {})
	return users.Revision, err
}

// ForgetUsers makes Users read them anew, even if their revision has not risen. It must not run beside Users.
func (r *Reader) ForgetUsers() { r.users, r.etcd.downloaded = etcdsnapshot.Auth{}, etcdsnapshot.Auth{} }

// UsersChanged reports whether etcd says that its users differ from those that Users has returned last.
func (r *Reader) UsersChanged(ctx context.Context) bool {
	if r.users.Revision == 0 {
		has, err := r.etcd.hasUsers(ctx)
		return err == nil && has
	}
	state, err := Call(ctx, r, pb.NewAuthClient(r.Conn()).AuthStatus, &pb.AuthStatusRequest{})
	return err == nil && (state.AuthRevision > r.users.Revision || state.Enabled != r.users.Enabled)
}
