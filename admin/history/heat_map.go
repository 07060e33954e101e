package history

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/replica/traffic"
	"github.com/kiloraft/kiloraft/shard"
)

const (
	rowsMin, rowsDefault, rowsMax = 8, 128, 256
	eventsMax                     = 1000
	// heatMapsMax bounds the heat maps that a node makes at the same time. Other callers wait.
	heatMapsMax = 4
)

// HeatMap answers Cluster.HeatMap.
func (s *Service) HeatMap(ctx context.Context, q *pb.HeatMapRequest) (*pb.HeatMapResponse, error) {
	if err := checkHeatMapRequest(q); err != nil {
		return nil, err
	}
	select {
	case s.heatMaps <- struct{}{}:
		defer func() { <-s.heatMaps }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	v := s.newSurvey()
	stored, directory := v.readStoredEvents(ctx), make(chan []*pb.Descriptor, 1)
	go func() { directory <- s.cfg.Shards(ctx) }()
	remembered := func() time.Duration { return max(v.remembered(ctx), s.copies.remembered(v.began), v.reachOf(stored)) }
	if err := v.chooseWindow(q.Seconds, remembered); err != nil {
		return nil, err
	}
	s.copies.addNodes(v)
	span := prefixSpan(q.Prefix)
	v.ask(ctx, &pb.NodeHistoryRequest{Sample: true, Start: span.Start, End: span.End})
	events := v.findShardEvents(stored, span)
	keys, shards := v.sampledKeys(span, s.copies), shardsWithin(span, <-directory)

	r := new(pb.HeatMapResponse)
	var starts [][]byte
	for _, row := range chooseRows(span, keys.keys, shards.borders(), int(cmp.Or(q.Rows, rowsDefault))) {
		starts = append(starts, row.start)
		r.Rows = append(r.Rows, &pb.HeatRow{Start: userKey(row.start), Prefix: userKey(row.prefix)})
	}
	describeRows(r.Rows, append(starts[:len(starts):len(starts)], span.End), keys, shards)
	r.Events, r.EventsOmitted = v.placeEvents(events, starts)

	v.ask(ctx, &pb.NodeHistoryRequest{Rows: starts, Start: span.Start, End: span.End})
	s.copies.fillRows(v, starts, span)
	for i, row := range r.Rows {
		row.ReadsPerSecond, row.WritesPerSecond = v.ratesOfRow(i, (*pb.NodeStep).GetRowReads), v.ratesOfRow(i, (*pb.NodeStep).GetRowWrites)
	}
	r.Timeline = v.timeline()
	return r, ctx.Err()
}

func checkHeatMapRequest(q *pb.HeatMapRequest) error {
	switch {
	case q.Rows != 0 && (q.Rows < rowsMin || q.Rows > rowsMax):
		return &shard.InvalidError{Field: "rows", Reason: fmt.Sprintf("is %d; ask for %d to %d, or 0 for %d", q.Rows, rowsMin, rowsMax, rowsDefault)}
	case len(q.Prefix) >= traffic.KeyBytesMax:
		return &shard.InvalidError{Field: "prefix", Reason: fmt.Sprintf("has %d bytes, and nodes remember the first %d of a key; use a shorter one", len(q.Prefix), traffic.KeyBytesMax-1)}
	}
	return nil
}

// prefixSpan returns the full keys of the user keys with a prefix.
func prefixSpan(prefix []byte) shard.Span {
	start := shard.UserKey(prefix)
	end := bytes.Clone(start)
	for end[len(end)-1] == 0xff { // the keyspace is less
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	return shard.Span{Start: start, End: end}
}

func userKey(full []byte) []byte { return full[min(len(full), 1):] }

// keyLoads is distinct full keys in order, with estimates of their requests.
type keyLoads struct {
	keys     [][]byte
	requests []float64 // in the time of the survey
	total    float64
}

func (v *survey) sampledKeys(span shard.Span, c *copies) (l keyLoads) {
	requests := map[string]float64{}
	add := func(keys []*pb.HotKey, seconds float64) {
		for _, k := range keys {
			if span.Contains(k.Key) && seconds > 0 {
				requests[string(k.Key)] += k.PerSecond * seconds
			}
		}
	}
	for _, n := range v.nodes {
		lost := c.lostSlots(v, n)
		copied, own := knownSeconds(lost, v, n)
		add(sampleKeys(lost, span), copied)
		add(n.answer.GetKeys(), own)
	}
	for _, key := range slices.Sorted(maps.Keys(requests)) {
		l.keys, l.requests = append(l.keys, []byte(key)), append(l.requests, requests[key])
		l.total += requests[key]
	}
	return l
}

// shardList is neighbouring shards in order of key. It is empty if the directory was not read.
type shardList struct {
	starts [][]byte
	ids    []uint64
}

// shardsWithin looks only at start keys. A descriptor's end may be out of date for a moment after a split or a merge.
func shardsWithin(span shard.Span, directory []*pb.Descriptor) (l shardList) {
	for _, d := range directory {
		if bytes.Compare(d.Start, span.Start) <= 0 {
			l = shardList{l.starts[:0], l.ids[:0]}
		}
		if shard.UserSpan().Contains(d.Start) && bytes.Compare(d.Start, span.End) < 0 {
			l.starts, l.ids = append(l.starts, d.Start), append(l.ids, d.Id)
		}
	}
	return l
}

// borders returns the start keys of all shards but the first, cut like sampled keys.
func (l shardList) borders() (borders [][]byte) {
	for i := 1; i < len(l.starts); i++ {
		borders = append(borders, traffic.CutKey(l.starts[i]))
	}
	return slices.CompactFunc(borders, bytes.Equal)
}

// describeRows sets the shards and hot keys of rows. Row i has the keys from bounds[i] to bounds[i+1].
func describeRows(rows []*pb.HeatRow, bounds [][]byte, loads keyLoads, shards shardList) {
	next := 0 // of loads
	for i, row := range rows {
		firstShard := indexOf(shards.starts, bounds[i])
		byShard := make([]float64, max(indexBelow(shards.starts, bounds[i+1])-firstShard, 0)+1)
		total, hottest := 0.0, next
		for ; next < len(loads.keys) && bytes.Compare(loads.keys[next], bounds[i+1]) < 0; next++ {
			key, load := loads.keys[next], loads.requests[next]
			byShard[indexOf(shards.starts, key)-firstShard] += load
			if total += load; load > loads.requests[hottest] {
				hottest = next
			}
		}
		if total > 0 && loads.isHot(hottest, shard.UserKey(row.Prefix), total) {
			row.HotKey = userKey(loads.keys[hottest])
		}
		if len(shards.ids) > 0 {
			row.Shard, row.Shards = shards.ids[firstShard+slices.Index(byShard, slices.Max(byShard))], uint32(len(byShard))
		}
	}
}

// ratesOfRow returns nil if all are 0.
func (v *survey) ratesOfRow(row int, ratesOf func(*pb.NodeStep) []float32) (rates []float32) {
	for i := range v.grid.steps {
		var sum float64
		for _, n := range v.nodes {
			if byRow := ratesOf(n.step(i)); row < len(byRow) {
				sum += float64(byRow[row])
			}
		}
		if sum > 0 && rates == nil {
			rates = make([]float32, v.grid.steps)
		}
		if sum > 0 {
			rates[i] = rounded(sum, 3)
		}
	}
	return rates
}

// placeEvents places events in the rows with these starts.
func (v *survey) placeEvents(found shardEvents, starts [][]byte) (events []*pb.HeatEvent, omitted bool) {
	type place struct {
		kind      string
		step, row int
	}
	placed := map[place]*pb.HeatEvent{}
	for _, e := range found.distinct {
		if e.at < v.grid.start || e.at >= v.grid.end() {
			continue
		}
		p := place{e.Kind, int((e.at - v.grid.start) / v.grid.step), indexOf(starts, e.Start)}
		if placed[p] == nil {
			placed[p] = &pb.HeatEvent{Event: e.ShardEvent, Unix: v.unix(e.at), FirstRow: uint32(p.row)}
			events = append(events, placed[p])
		}
		placed[p].Count++
		placed[p].LastRow = max(placed[p].LastRow, uint32(p.row), uint32(indexBelow(starts, e.End)))
	}
	return events[max(len(events)-eventsMax, 0):], found.omitted || len(events) > eventsMax
}
