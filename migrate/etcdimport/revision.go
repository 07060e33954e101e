package etcdimport

import (
	"context"
	"fmt"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// firstRevision is above all that clients of a source's revision may have seen.
func (m *importer) firstRevision(ctx context.Context, source int64) (client.Revision, error) {
	history := bulkload.History{Highest: client.Revision(source), Time: m.source.savedAt()}
	return m.Target.FirstRevision(ctx, history, m.MinRevision, m.Warn)
}

// advance moves the target's revision to firstRevision.
func (m *importer) advance(ctx context.Context, source int64) (client.Revision, error) {
	first, err := m.firstRevision(ctx, source)
	if err != nil {
		return 0, err
	}
	if err := m.AdvanceRevision(ctx, first); err != nil {
		return 0, fmt.Errorf("advance the target's revision: %w", err)
	}
	return first, nil
}
