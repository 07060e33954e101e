package bulkload

// A restored or imported cluster must begin above every revision that a client has seen, or a cache such as
// kube-apiserver's takes its own content for newer than the cluster's. Clients have seen the writes that the source
// lacks, and those of clusters that were filled from it before. The source tells nothing about either. The clock
// bounds them:
//
//	first = clockRevision(now) + lead + RevisionGap
//
// The lead is how far the source was ahead of clockRevision at its own time; mostly it is 0. It does not depend on now,
// so of two loads the later begins higher by revisionsPerSecond. It is rounded up to whole gaps, so that a somewhat
// later state of the same cluster has the same lead.
//
// The sum of the source's revision and clockRevision would be simpler, but counts the clock anew in each generation of
// clusters. Here a generation adds at most one gap, and time takes that back.

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
)

const (
	// RevisionGap is how far above its source's revisions a cluster begins, at least.
	RevisionGap = 1_000_000_000
	// luaRevisionEnd is the first number that Lua's cjson rounds. clockRevision reaches it in 2072.
	luaRevisionEnd = 100_000_000_000_000
	// revisionsPerSecond is the average rate of writes up to which a second load reuses no revision.
	revisionsPerSecond = 20_000
	// originRevision is above what release 51d00b4b, which counts a million per second, chooses until March 2027.
	originRevision = 70_000_000_000_000
	// recentLeadMax is the most that loads in a row are assumed to have added.
	recentLeadMax = 100 * RevisionGap
	// clockSkewMax is how far two clocks may differ, and still agree.
	clockSkewMax = 10 * time.Minute
)

var clockOrigin = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

// ErrClock: nothing was changed. Set the clock, or give a least revision.
var ErrClock = errors.New("a clock is wrong, so revisions might be reused or wasted")

// History is what a source tells about the revisions that clients have seen.
type History struct {
	Highest client.Revision
	Time    time.Time // at which Highest was the newest; zero: unknown
}

// FirstRevision returns the revision at which the target begins after a load of a source, which is least or more. It
// changes nothing. With a least revision above 0 it never fails with ErrClock.
func (t Target) FirstRevision(
	ctx context.Context, h History, least client.Revision, warn func(string),
) (client.Revision, error) {
	status, err := Call(ctx, t, t.Cluster.Status, &pb.StatusRequest{})
	if err != nil {
		return 0, err
	}
	c := clocks{machine: time.Now()}
	c.cluster = c.machine // a node that cannot read the meta shard does not tell its time
	if nanos := status.GetBackup().GetNowUnixNanos(); nanos != 0 {
		c.cluster = time.Unix(0, nanos)
	}
	return h.firstRevision(c, least, warn)
}

func (h History) firstRevision(c clocks, least client.Revision, warn func(string)) (client.Revision, error) {
	now, trusted := c.choose(h.Time)
	switch {
	case !trusted && least == 0 && isPossible(c.machine):
		return 0, fmt.Errorf("%w: %v; the first revision would be %d by the former, and %d by the latter",
			ErrClock, c, h.firstRevisionAt(c.machine), h.firstRevisionAt(c.cluster))
	case !trusted && least == 0:
		return 0, fmt.Errorf("%w: %v", ErrClock, c)
	case !agree(c.machine, c.cluster):
		warn(fmt.Sprintf("warning: %v; the first revision is that of %s", c, formatTime(now)))
	case trusted && h.Time.Sub(now) > clockSkewMax:
		warn(fmt.Sprintf("warning: the source is dated %s, but %v; if they are behind, revisions of an earlier "+
			"restore or import may be reused", formatTime(h.Time), c))
	}
	first := max(h.firstRevisionAt(now), least)
	if first >= luaRevisionEnd {
		warn("warning: the revisions are above 10^14, so Lua's cjson rounds them, and APISIX may miss events; " +
			"above 2^53 jq and JavaScript round them too")
	}
	return first, nil
}

func (h History) firstRevisionAt(now time.Time) client.Revision {
	at := h.Time
	if at.IsZero() || at.After(now) {
		// The origin is safe for every source, but wastes all that the clock has counted since.
		at = now
		if h.Highest > clockRevision(now)+recentLeadMax {
			at = clockOrigin
		}
	}
	lead := h.Highest - min(h.Highest, clockRevision(at))
	gaps := (lead+RevisionGap-1)/RevisionGap + 1
	return clockRevision(now) + gaps*RevisionGap
}

func clockRevision(t time.Time) client.Revision {
	return originRevision + client.Revision(max(t.Sub(clockOrigin), 0)/(time.Second/revisionsPerSecond))
}

// clocks are the readings of the machine that loads and of a node of the target.
type clocks struct{ machine, cluster time.Time }

// choose returns the time, given that of the source. If no clock can be trusted it returns the time that wastes the
// fewest revisions.
func (c clocks) choose(source time.Time) (now time.Time, trusted bool) {
	switch {
	case !isPossible(c.machine) && !isPossible(c.cluster):
		return clockOrigin, false
	case !isPossible(c.cluster):
		return c.machine, true
	case !isPossible(c.machine), agree(c.cluster, c.machine), agree(c.cluster, source):
		return c.cluster, true
	case c.machine.Before(c.cluster):
		return c.machine, agree(c.machine, source)
	}
	// The source does not confirm a machine that is ahead: it may have its time from the same clock.
	return c.cluster, false
}

func (c clocks) String() string {
	return fmt.Sprintf("this machine's clock shows %s, and the cluster's %s",
		formatTime(c.machine), formatTime(c.cluster))
}

func isPossible(t time.Time) bool { return t.After(clockOrigin) && clockRevision(t) < luaRevisionEnd }

func agree(a, b time.Time) bool { return a.Sub(b).Abs() <= clockSkewMax }

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
