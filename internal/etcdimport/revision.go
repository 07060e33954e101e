package etcdimport

// Clients have seen revisions that the source does not know of: its lost writes after a snapshot, and those of a cluster into which
// the same source was imported before. kube-apiserver trusts its cache if the store has reached its revision, so the target must
// begin above all of these. Neither a snapshot nor the date of its file tells how many there were. The clock bounds them.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/bulkload"
)

// ErrClock: nothing was changed. Set the clock, or Config.MinRevision.
var ErrClock = errors.New("this machine's clock is in the past, so the import might reuse revisions")

// firstRevision returns the revision at which a target begins: the source's, plus bulkload.RevisionGap, plus a million for each second
// since bulkload.ClockOrigin. That is above all revisions of an earlier import of the same or an older state, unless its cluster has
// allocated more than a million per second.
//
// The larger one of revision and clock would not do. The snapshot of an imported cluster may be ahead of the clock.
func firstRevision(source int64, now time.Time, least client.Revision) (client.Revision, error) {
	elapsed := now.Sub(bulkload.ClockOrigin)
	if elapsed < 0 && least == 0 {
		return 0, fmt.Errorf("%w: it shows %s", ErrClock, now.Format(time.DateOnly))
	}
	return max(client.Revision(source)+bulkload.RevisionGap+bulkload.RevisionsIn(elapsed), least), nil
}

func (m *importer) firstRevision(source int64) (client.Revision, error) {
	first, err := firstRevision(source, time.Now(), m.MinRevision)
	if first >= bulkload.ExactRevisionMax {
		m.Warn("warning: the revisions are above 2^53; programs that read them as floating-point numbers will round them")
	}
	return first, err
}

// advance moves the target's revision above all that clients of a source's revision may have seen.
func (m *importer) advance(ctx context.Context, source int64) (client.Revision, error) {
	first, err := m.firstRevision(source)
	if err != nil {
		return 0, err
	}
	if err := m.AdvanceRevision(ctx, first); err != nil {
		return 0, fmt.Errorf("advance the target's revision: %w", err)
	}
	return first, nil
}
