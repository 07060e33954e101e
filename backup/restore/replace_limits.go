package restore

import (
	"context"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/shard"
)

// replaceSettingsAndLimits counts the differences, and says what is left out, if dryRun is set. Otherwise it writes.
func (r *replacement) replaceSettingsAndLimits(ctx context.Context, dryRun bool) error {
	o := bulkload.SettingsOptions{DryRun: dryRun, Warn: r.Warn}
	changed, err := r.Target.ReplaceSettings(ctx, r.plan.Settings, o)
	if err != nil {
		return err
	}
	remove, set, err := r.compareLimits(ctx)
	if err != nil {
		return err
	}
	if !dryRun {
		return r.writeLimits(ctx, remove, set)
	}
	r.result.Settings, r.result.Limits = changed, len(remove)+len(set)
	return nil
}

func (r *replacement) compareLimits(ctx context.Context) (remove []limits.Target, set []limits.Limit, err error) {
	listed, err := bulkload.Call(ctx, r.Target, r.Target.Cluster.ListLimits, &pb.ListLimitsRequest{WithoutUse: true})
	present := map[limits.Limit]bool{}
	for _, info := range listed.GetLimits() {
		l := api.ToLimit(info.Limit)
		present[l] = true
		if _, saved := r.plan.Limits.Find(l.Target); !saved {
			remove = append(remove, l.Target)
		}
	}
	for _, l := range r.plan.Limits.All() {
		if !present[l] {
			set = append(set, l)
		}
	}
	return remove, set, err
}

func (r *replacement) writeLimits(ctx context.Context, remove []limits.Target, set []limits.Limit) error {
	for _, t := range remove {
		request := &pb.RemoveLimitRequest{Prefix: []byte(t.Prefix), User: t.User}
		if _, err := bulkload.Call(ctx, r.Target, r.Target.Admin.RemoveLimit, request); err != nil {
			return fmt.Errorf("remove the limit of %v: %w", t, err)
		}
	}
	for _, l := range set {
		request := &pb.SetLimitRequest{
			Prefix: []byte(l.Prefix), User: l.User, Keys: &l.Keys, Bytes: &l.Bytes, Rate: &l.Rate,
		}
		if _, err := bulkload.Call(ctx, r.Target, r.Target.Admin.SetLimit, request); err != nil {
			return fmt.Errorf("set the limit of %v: %w", l.Target, err)
		}
	}
	return nil
}

// liftQuota removes a limit that refuses the backup's keys. Even the backup's own may: a prefix can be above its quota.
// The error is one after which the write is repeated.
func (r *replacement) liftQuota(ctx context.Context, full *shard.QuotaError) error {
	request := &pb.RemoveLimitRequest{Prefix: []byte(full.Prefix), KeepBorders: true}
	lifted, err := r.Target.Admin.RemoveLimit(ctx, request)
	if lifted.GetRemoved() != nil {
		r.Warn(fmt.Sprintf("warning: the limit of %s rejects the restored keys; removing it until they are written",
			quoted(request.Prefix)))
	}
	return errors.Join(errors.New(full.Error()), err)
}
