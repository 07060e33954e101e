package routertest

import "github.com/kiloraft/kiloraft/shard"

// ReplayWatches is an Answer that gives each subscription to one key its past events, in one response and whatever its
// flags and its credit are. Later events are not sent.
func (c *Cluster) ReplayWatches(_ shard.NodeID, q *shard.Request, cmd *shard.Command) (shard.Response, bool) {
	if cmd.Kind != shard.KindWatch {
		return shard.Response{}, false
	}
	if cmd.Revision < c.GCThreshold {
		return shard.Response{ID: q.ID, Err: &shard.CompactedError{Threshold: c.GCThreshold}}, true
	}
	res := shard.Result{Revision: c.revision}
	for _, v := range c.values[string(cmd.Start)] {
		if v.revision <= cmd.Revision || v.marker {
			continue
		}
		e := shard.Event{EventPosition: shard.EventPosition{Revision: v.revision, Key: cmd.Start}}
		if !v.tombstone {
			e.Value, e.KeyMeta = v.bytes, shard.KeyMeta{CreateRevision: v.revision, Version: 1}
		}
		res.Value = shard.AppendEvent(res.Value, &e, 0)
	}
	return shard.Response{ID: q.ID, Result: res}, true
}
