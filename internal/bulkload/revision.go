package bulkload

import (
	"time"

	"github.com/kiloraft/kiloraft/client"
)

const (
	// RevisionGap is how far above its source's revisions a cluster begins, at least. It covers the writes that the source lacks.
	RevisionGap = 1_000_000_000
	// ExactRevisionMax is the largest revision that a JSON number holds in JavaScript, Lua or jq.
	ExactRevisionMax = 1 << 53
)

// ClockOrigin is the time from which the clock counts for a first revision. It is recent, so that revisions stay small: the clock
// alone reaches ExactRevisionMax 285 years after it.
var ClockOrigin = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

// RevisionsIn bounds the revisions that a cluster allocates in some time: a million per second, and none in a negative time.
func RevisionsIn(d time.Duration) client.Revision { return client.Revision(max(d.Microseconds(), 0)) }
