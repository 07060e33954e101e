package standby

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/migrate/etcdimport"
	"github.com/kiloraft/kiloraft/shard"
)

// Config is what the functions of this package work with.
type Config struct {
	Standby *Cluster
	// Connect returns the source. It is not called where the source may be lost.
	Connect func(context.Context) (Source, error)
	Log     *slog.Logger
	// Say tells the operator of a promotion what happens, or what to do.
	Say func(text string)
	// Progress is called when a scan of all keys begins.
	Progress func() (show func(keys, total int64), stop func())
	// TrustedPosition is the position from which the standby follows a source that is in doubt; 0: none.
	TrustedPosition shard.Revision
	// SkipClientCheck promotes a standby even if it refuses the credentials for the source.
	SkipClientCheck bool
	// AwaitConfirmation returns true when the operator has confirmed that etcd stays stopped, and false when its context
	// ends. If it is nil, a promotion from etcd needs AssumeStopped.
	AwaitConfirmation func(context.Context) bool
	// AssumeStopped lets a promotion without AwaitConfirmation go on as soon as all members of etcd are down.
	AssumeStopped bool
	// SkipPins copies none of the source's pins, and so accepts what bulkload.ErrPins refuses.
	SkipPins bool
	// AcceptUserChanges trusts the users of a source whose fence lets anybody change them.
	AcceptUserChanges bool
}

// ErrOtherHistory: the standby keeps its position, and can still be promoted with a loss.
var ErrOtherHistory = errors.New("the source does not have the standby's history")

var (
	errNoEvents    = errors.New("the source cannot send these events")
	errFenceLifted = errors.New("the source has changed since it was fenced")
)

// refusalf returns an error with the operator's next steps. The promotion comes last: beside a source that still
// serves, it makes two clusters.
func refusalf(kind error, keepSource, format string, args ...any) error {
	return fmt.Errorf("%w: %s; the standby keeps its keys. First determine which cluster has the correct data: "+
		"check that --from points to the right cluster, and whether that cluster was restored, wiped or recovered. "+
		"To see what only the standby has, run `kiloraft standby verify` or `etcdctl get --consistency s`. "+
		"To keep the source's data, %s. To keep the standby's data, stop the source permanently, "+
		"and only then run `kiloraft standby promote --accept-loss`",
		kind, fmt.Sprintf(format, args...), keepSource)
}

func otherHistoryf(format string, args ...any) error {
	return refusalf(ErrOtherHistory, "create a new standby", format, args...)
}

func isCompacted(err error) bool {
	return errors.Is(err, shard.ErrCompacted) || errors.Is(err, etcdimport.ErrCompacted)
}

// Source is the cluster that a standby follows. Rows have full keys, and a delete has version 0.
type Source interface {
	Close()

	id(context.Context) (string, error)
	// describe fails unless the standby may follow the source now.
	describe(ctx context.Context, standby *pb.Status) (*pb.Source, error)
	revision(context.Context) (shard.Revision, error)
	// compactedRevision returns the revision below which the source has dropped its history, clamped to [low, high].
	compactedRevision(ctx context.Context, low, high shard.Revision) (shard.Revision, error)
	count(ctx context.Context, at shard.Revision) (int64, error)
	// first returns the first row from a user key on, or the zero Row.
	first(ctx context.Context, start []byte, at shard.Revision) (shard.Row, error)
	// scan begins a series of pages.
	scan(context.Context) (pageReader, error)
	watch(ctx context.Context, after shard.Revision, deliver func(events) error) error
	// hold asks the source to keep its history from a revision on.
	hold(ctx context.Context, standby string, from shard.Revision) error
	// listLeases may be stale, and may leave the times to live 0.
	listLeases(context.Context) (leaseSet, error)
	// findLeases returns those that exist.
	findLeases(ctx context.Context, ids []uint64) (leaseSet, error)
	// access returns users, roles and limits, which may be ageMax old.
	access(ctx context.Context, ageMax time.Duration) (*pb.Access, error)
	listPins(context.Context) (*pins.Set, error)

	// connections returns how many were made to the source.
	connections() uint64
	// isProxied reports whether connections and watches may outlast the source's processes. describe finds that out.
	isProxied() bool
	continuity(context.Context) (*pb.Continuity, error)
	// isRewound reports whether the source's log cannot have grown from that of a continuity, which may be nil.
	isRewound(context.Context, *pb.Continuity) (bool, error)
	// forgetAccess drops what access has cached.
	forgetAccess()

	// checkHandover fails if silence would. It changes nothing.
	checkHandover(context.Context) error
	// checkClients fails if the standby's nodes are known to refuse the source's clients.
	checkClients(ctx context.Context, standby []*kiloraftpb.NodeInfo, say func(string)) error
	// fenceExposesUsers reports whether anybody can change the users and roles while the source is fenced.
	fenceExposesUsers(context.Context) (bool, error)
	// fence stops the writes, and returns the last revision. From then on listLeases is not stale.
	fence(context.Context, *pb.Fence) (shard.Revision, error)
	// silence returns when the source serves no client any more. It may fail with errFenceLifted.
	silence(context.Context, handover) error
	// lift removes the fences of the standby up to an attempt.
	lift(context.Context, *pb.Fence) error
}

// pageReader returns the rows from one user key up to the next, which is empty at the end.
type pageReader func(start []byte, at shard.Revision) (rows []shard.Row, next []byte, err error)

// events are rows in order of revision. With them all rows up to complete were delivered.
type events struct {
	rows     []shard.Row
	complete shard.Revision
	unfit    error // an errNoEvents: a shard can take only the last row of each key
}

type leaseSet map[uint64]*pb.Lease

// handover is what a standby has of a fenced source.
type handover struct {
	fence      *pb.Fence
	position   shard.Revision
	policy     []byte
	continuity *pb.Continuity // of the standby
	drained    func() error   // records that; it is called before the source falls silent
	say        func(string)

	awaitConfirmation func(context.Context) bool // as in Config
}

// samePolicy compares the users and roles of two exports.
func samePolicy(a, b []byte) bool {
	p, errA := auth.DecodeExport(a)
	q, errB := auth.DecodeExport(b)
	if errA != nil || errB != nil {
		return false
	}
	before := p.Revision
	p.Replace(q, nil)
	return p.Revision == before
}
