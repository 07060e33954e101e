package bulkload

import (
	"context"
	"errors"
	"fmt"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// writeLimits writes the source's limits. Like settings, those that are left out cause a warning, and keep no data from being served.
func (l *loader) writeLimits(ctx context.Context) error {
	if l.source.Limits == nil {
		return nil
	}
	request := &pb.ImportLimitsRequest{RestoreId: uint64(l.id)}
	for _, limit := range l.source.Limits.All() {
		request.Limits = append(request.Limits, api.FromLimit(limit))
	}
	response, err := Call(ctx, l.target, l.target.Admin.ImportLimits, request)
	_, refused := errors.AsType[*shard.InvalidError](err)
	var whyNot string
	switch {
	case errors.Is(err, ErrOldCluster):
		whyNot = "this cluster's release has no limits"
	case refused && !l.overtaken(ctx):
		whyNot = err.Error()
	case err != nil:
		return err
	}
	if whyNot != "" {
		l.result.LimitsLeftOut = len(request.Limits)
		l.options.Warn(fmt.Sprintf("warning: leaving out %s: %s", words.Plural(len(request.Limits), "limit"), whyNot))
		return nil
	}
	l.result.LimitsLeftOut = len(response.LeftOut)
	for _, m := range response.LeftOut {
		l.options.Warn(fmt.Sprintf("warning: the limit of %v is left out: it has another one in this cluster", api.ToLimit(m).Target))
	}
	return nil
}
