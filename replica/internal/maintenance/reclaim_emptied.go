package maintenance

import (
	"bytes"
	"slices"

	"github.com/kiloraft/kiloraft/shard"
)

// A replica with less than tableBytesMin of garbage is not compacted by itself: it shares its tables with its neighbours, and each of
// them would write those again. But a large delete may empty a thousand such replicas. So neighbours that GC has emptied are
// compacted together, by the same rule as one replica.

// emptiedSpan is the span of emptied replicas between which the node has no other one.
type emptiedSpan struct {
	span      shard.Span
	trackers  []*Tracker
	bytesLeft uint64
}

// noteRun marks a replica as emptied if its GC run has removed more than two thirds of its versions.
func (c *reclaimer) noteRun(run *gcRun) {
	if run.collected > 2*run.versions {
		run.t.gc.emptied, c.anyEmptied = true, true
	}
}

// startEmptied begins to compact the emptied replicas. It waits for a pause between GC runs, because the next one may empty another
// neighbour.
func (c *reclaimer) startEmptied() {
	if !c.anyEmptied || c.running || c.m.collector.run != nil || c.m.collector.partPending {
		return
	}
	c.anyEmptied, c.running = false, true
	spans := emptiedSpans(c.m.cfg.Store.Trackers())
	c.pool.Submit(func() {
		compacted, err := c.compactEmptied(spans)
		c.m.cfg.Queue.Submit(func() {
			if c.running = false; err != nil { // the next tick tries again
				c.m.cfg.Logger.Debug("tables of emptied replicas not compacted", "error", err)
				c.anyEmptied = true
			}
			for _, t := range compacted {
				t.gc.emptied = false
			}
		})
	})
}

// compactEmptied runs on the pool. It returns the replicas that it has compacted.
func (c *reclaimer) compactEmptied(spans []emptiedSpan) (compacted []*Tracker, err error) {
	for _, s := range spans {
		tables, err := c.spanBytes(s.span)
		if err != nil {
			return compacted, err
		}
		if len(s.trackers) == 1 || !worthCompacting(tables, s.bytesLeft) { // one alone has had its turn
			continue
		}
		if err := c.compactReplica(c.ctx, s.trackers[0].shardID, s.span); err != nil {
			return compacted, err
		}
		compacted = append(compacted, s.trackers...)
	}
	return compacted, nil
}

// emptiedSpans returns the longest spans of emptied replicas, in order of key.
func emptiedSpans(all []*Tracker) (spans []emptiedSpan) {
	type placed struct {
		*Tracker
		span shard.Span
	}
	byStart := make([]placed, 0, len(all))
	for _, t := range all {
		if d := t.replica.Status().Descriptor; d != nil {
			byStart = append(byStart, placed{t, d.Span})
		}
	}
	slices.SortStableFunc(byStart, func(a, b placed) int { return bytes.Compare(a.span.Start, b.span.Start) })
	for i, p := range byStart {
		if !p.gc.emptied {
			continue
		}
		if i == 0 || !byStart[i-1].gc.emptied {
			spans = append(spans, emptiedSpan{span: p.span})
		}
		s := &spans[len(spans)-1]
		s.span.End, s.trackers, s.bytesLeft = shard.MaxKey(s.span.End, p.span.End), append(s.trackers, p.Tracker), s.bytesLeft+p.gc.bytesKept
	}
	return spans
}
