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
	if _, refused := errors.AsType[*shard.InvalidError](err); refused && !l.overtaken(ctx) {
		l.result.LimitsLeftOut = len(request.Limits)
		l.options.Warn(fmt.Sprintf("warning: leaving out %s: %v", words.Plural(len(request.Limits), "limit"), err))
		return nil
	}
	if err != nil {
		return err
	}
	l.result.LimitsLeftOut = len(response.LeftOut)
	for _, m := range response.LeftOut {
		l.options.Warn(fmt.Sprintf("warning: the limit of %v is left out: it has another one in this cluster", api.ToLimit(m).Target))
	}
	return nil
}
