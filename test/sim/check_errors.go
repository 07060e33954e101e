package sim

import (
	"errors"
	"strings"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// checkCallerError checks an error that a caller of the client library gets. The library must
// hide where shards are, who leads them, and which nodes are overloaded. A caller may learn that
// the time was up, that it cancelled the operation, that a write is undetermined, or that the
// operation itself is at fault.
func (w *Workload) checkCallerError(c *shard.Command, err error) {
	checker := w.cluster.checker
	var lost *shard.OutcomeLostError
	switch {
	case err == nil, errors.As(err, new(*client.GaveUpError)):
	case errors.Is(err, shard.ErrSpansShards), errors.As(err, &lost) && lost.BySplit():
		if c.Within(checker.coverage.smallestSpanAround(c.RoutingKey())) {
			checker.Fail("a caller got %q, but at all times one shard covers all keys of %+v", err, *c)
		}
	case errors.Is(err, shard.ErrUndetermined), checker.isStandbyRefusal(err):
	case errors.Is(err, shard.ErrCompacted), errors.Is(err, shard.ErrFutureRevision): // see Workload.checkRefusedRead
	case errors.Is(err, shard.ErrLeaseExists) && c.Kind == shard.KindGrant && c.Leases.ID != 0:
	case errors.Is(err, shard.ErrLeaseNotFound) && c.Kind == shard.KindRevoke: // see workloadClient.revoke
	case errors.Is(err, shard.ErrLeaseNotFound):
		then, otherwise := c.PutLeases()
		checker.check(checker.writes.leases.notFound(append(then, otherwise...)...))
	case errors.As(err, new(*shard.DiskFullError)):
		w.RefusedFull++
		if w.cluster.net.injected[FillDisks] == 0 || !c.StoresValue() {
			checker.Fail("an operation was refused because of a full disk: %+v", *c)
		}
	case checker.hadCorruption && errors.As(err, new(*shard.InternalError)):
		// The corrupt replica may be the only one that the client reaches.
	default:
		checker.Fail("an error reaches a caller: %w, of %+v", err, *c)
	}
}

// isTimeoutOfFastClock reports whether a large delete was refused because a shard had been silent for 10 s, and a
// faulty clock may have counted that much since the call.
func (ck *Checker) isTimeoutOfFastClock(began time.Duration, err error) bool {
	const silence = 10 * time.Second * exactClockRate / (exactClockRate + clockDriftMaxPPM)
	return errors.As(err, new(*shard.NotReadyError)) && strings.Contains(err.Error(), "has not answered for 10s") &&
		len(ck.loop.faulty) > 0 && ck.loop.fastestNow()-began >= silence
}
