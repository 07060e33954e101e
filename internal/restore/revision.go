package restore

// A restored cluster must begin above every revision that a client has seen, or a cache such as kube-apiserver's takes its own
// content for newer than the cluster's. Clients have seen the writes that the backup lacks, and those of clusters that were restored
// before. The repository tells nothing about either. The clock bounds them.

import (
	"errors"
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/internal/bulkload"
)

// clockSkewMax is less than the time that bulkload.RevisionGap stands for.
const clockSkewMax = 10 * time.Minute

// ErrClock: nothing was changed. Set the clock, or EverythingOptions.MinRevision.
var ErrClock = errors.New("this machine's clock is behind the backup's, so the restore might reuse revisions")

// history is what a repository tells about the revisions that clients have seen.
type history struct {
	highest  client.Revision // in any of its chains
	created  time.Time       // the repository
	restored time.Time       // of the revision that is restored
}

// firstRevision returns the revision at which a restored cluster begins. It is bulkload.RevisionGap above the larger of two bounds:
//
//   - The repository's highest revision, and a million for each second since its creation. That is above all revisions of an earlier
//     restore from the same repository.
//   - A million for each second since bulkload.ClockOrigin. That covers an earlier restore from another repository of the same
//     cluster: of two nightly ones, the older has the higher first bound.
func firstRevision(h history, now time.Time, least client.Revision) (client.Revision, error) {
	if least == 0 && max(h.created.Sub(now), h.restored.Sub(now)) > clockSkewMax {
		return 0, fmt.Errorf("%w: it shows %s", ErrClock, now.UTC().Format(time.RFC3339))
	}
	seen := max(h.highest+bulkload.RevisionsIn(now.Sub(h.created)), bulkload.RevisionsIn(now.Sub(bulkload.ClockOrigin)))
	return max(seen+bulkload.RevisionGap, least), nil
}
