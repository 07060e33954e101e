package etcdimport

import (
	"context"
	"fmt"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// warnOfLessTolerance warns if the source survives more failures than the target. If either does not tell, the import
// goes on without that advice.
func (m *importer) warnOfLessTolerance(ctx context.Context) {
	voters, err := m.source.voters(ctx)
	if err != nil || voters < 3 {
		return
	}
	status, _ := bulkload.Call(ctx, m.Target, m.Target.Cluster.Status, &kiloraftpb.StatusRequest{})
	if text := toleranceWarning(uint64(voters), status); text != "" {
		m.Warn(text)
	}
}

// toleranceWarning compares a source with some voters to the target, whose status may be nil. It returns "" if the
// target survives as much.
func toleranceWarning(voters uint64, target *kiloraftpb.StatusResponse) string {
	survives := (voters - 1) / 2
	if target.GetMayFail() == nil || target.MayFail.Nodes >= survives {
		return ""
	}
	need := min(2*survives+1, 7) // the most that placement.replicas allows
	todo := fmt.Sprintf("run at least %d nodes", need)
	if target.Replicas < need {
		todo += fmt.Sprintf(", and `kiloraft settings set placement.replicas %d`", need)
	}
	return fmt.Sprintf("warning: the source has %d voters and survives the loss of %s, but this cluster survives the "+
		"loss of %d; %s; `kiloraft status` shows what may fail", voters, words.Plural(survives, "member"),
		target.MayFail.Nodes, todo)
}
