package bulkload

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// Options are the optional parts of a load.
type Options struct {
	Progress func(Progress) // is called often, from any goroutine but never concurrently, and must be fast
	Warn     func(text string)
	// RequestBytes is the size of a request with keys; 0: shard.RestoreBytes, which is the most that helps.
	RequestBytes int
}

// Result describes a load, also one that has failed.
type Result struct {
	TargetChanged bool // by this call or an earlier one; after an error, load the same source again
	Resumed       bool // an earlier call had begun the load
	AlreadyDone   bool // an earlier call had finished it, and this one has done nothing
	FirstRevision client.Revision
	Keys, Bytes   int64 // with those of earlier calls
	Leases        int   // that this call has granted
	LimitsLeftOut int   // of the source's, by this call
}

// loader is one call of Load.
type loader struct {
	target       Target
	source       Source
	options      Options
	requestBytes int
	bytesTotal   int64 // of the source's spans

	id     shard.RestoreID
	phase  Phase
	mark   mark
	result Result
}

// Load gives a new cluster the state of a source, or resumes doing that. The cluster serves when it returns nil.
//
// ErrNotNew and OtherLoadError say that nothing was changed. After ErrStalled, a shard.DiskFullError, an error of the
// source or the end of ctx, another call resumes.
func Load(ctx context.Context, target Target, source Source, options Options) (Result, error) {
	if options.Progress == nil {
		options.Progress = func(Progress) {}
	}
	if options.Warn == nil {
		options.Warn = func(string) {}
	}
	l := &loader{target: target, source: source, options: options, requestBytes: cmp.Or(options.RequestBytes, shard.RestoreBytes)}
	for _, s := range source.Spans {
		l.bytesTotal += s.Bytes
	}
	options.Progress(Progress{Phase: Beginning})
	err := l.begin(ctx)
	if err == nil {
		err = l.runPhases(ctx)
	}
	l.result.Keys, l.result.Bytes = l.mark.keys, l.mark.bytes
	return l.result, err
}

// Abandon ends an interrupted load with the keys that it has, so that puts can replace them. The cluster has the
// policy before it serves them, unless the load was interrupted in its end, when it had written its own.
func Abandon(ctx context.Context, target Target, r *Record, policy *auth.Policy) error {
	nothing := Source{Identity: r.Identity, Description: r.Description, FirstRevision: r.FirstRevision, Policy: policy}
	_, err := Load(ctx, target, nothing, Options{})
	return err
}

func (l *loader) runPhases(ctx context.Context) error {
	for ; l.phase < finished; l.phase++ {
		err := l.enterPhase(ctx)
		if err == nil {
			err = l.runPhase(ctx)
		}
		if err != nil && !l.overtaken(ctx) {
			return fmt.Errorf("%v: %w", l.phase, err)
		}
	}
	return nil
}

func (l *loader) runPhase(ctx context.Context) error {
	if l.phase != WritingKeys && l.phase != finished { // the first has figures from its first report on
		l.options.Progress(Progress{Phase: l.phase})
	}
	switch l.phase {
	case Splitting:
		return l.split(ctx)
	case Scattering:
		return l.scatter(ctx)
	case WritingKeys:
		return l.writeKeys(ctx)
	case WritingSettings:
		if err := l.writeSettings(ctx); err != nil {
			return err
		}
		return l.writeLimits(ctx)
	case GrantingLeases:
		return l.grantLeases(ctx)
	case WritingUsers:
		return l.writeUsers(ctx)
	case Ending:
		_, err := Call(ctx, l.target, l.target.Admin.EndRestore, &pb.EndRestoreRequest{Id: uint64(l.id)})
		return err
	}
	return nil // another process has finished the load
}

func (l *loader) grantLeases(ctx context.Context) error {
	if l.source.Leases == nil {
		return nil
	}
	leases, err := l.source.Leases(ctx)
	if err != nil {
		return err
	}
	for some := range slices.Chunk(leases, shard.LeaseIDsMax) {
		l.options.Progress(Progress{Phase: GrantingLeases, Done: int64(l.result.Leases), Total: int64(len(leases))})
		request := &pb.ImportLeasesRequest{RestoreId: uint64(l.id)}
		for _, lease := range some {
			request.Leases = append(request.Leases, &pb.GrantedLease{Id: uint64(lease.ID), TtlNanos: int64(lease.TTL), Owner: lease.Owner})
		}
		if _, err := Call(ctx, l.target, l.target.Admin.ImportLeases, request); err != nil {
			return err
		}
		l.result.Leases += len(some)
	}
	return nil
}

func (l *loader) writeUsers(ctx context.Context) error {
	if l.source.Policy == nil || len(l.source.Policy.Users)+len(l.source.Policy.Roles)+len(l.source.Policy.Revocations) == 0 {
		return nil
	}
	policy := *l.source.Policy
	if policy.Revision, policy.TokenKey = max(policy.Revision, 1), nil; policy.Enabled {
		policy.TokenKey = make([]byte, auth.TokenKeyBytes) // the cluster draws its own
	}
	exported, err := policy.Export()
	if err != nil {
		return err
	}
	_, err = Call(ctx, l.target, l.target.Admin.ImportPolicy, &pb.ImportPolicyRequest{RestoreId: uint64(l.id), Policy: exported})
	return err
}
