package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/describe"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/output"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// loadRecord is the load of a shard, or of all shards that a node leads.
type loadRecord struct {
	Reads        float64 `json:"reads_per_second"`
	Writes       float64 `json:"writes_per_second"`
	BytesWritten float64 `json:"bytes_written_per_second"`
}

func (l *loadRecord) add(more loadRecord) {
	l.Reads, l.Writes, l.BytesWritten = l.Reads+more.Reads, l.Writes+more.Writes, l.BytesWritten+more.BytesWritten
}

type topNode struct {
	ID      uint64 `json:"id"`
	Address string `json:"address"`
	Live    bool   `json:"live"`
	State   string `json:"state"`
	Shards  uint64 `json:"shards"`
	Leaders uint64 `json:"leaders"`
	Bytes   uint64 `json:"bytes"`
	loadRecord
}

type topShard struct {
	ID       uint64 `json:"id"`
	Start    string `json:"start"`
	End      string `json:"end"`
	Keyspace string `json:"keyspace"`
	Leader   uint64 `json:"leader"` // a node; 0: none
	Keys     uint64 `json:"keys"`
	Bytes    uint64 `json:"bytes"`
	loadRecord
	SplitAt     string `json:"split_at"`     // split key that its leader suggests; empty: none
	SplitReason string `json:"split_reason"` // size or load
}

type topKey struct {
	Key       string  `json:"key"`
	Shard     uint64  `json:"shard"`
	PerSecond float64 `json:"per_second"`
}

// topRecord is the load of the cluster at one time, as JSON. The busiest come first.
type topRecord struct {
	Nodes   []topNode      `json:"nodes"`
	Shards  []topShard     `json:"shards"`
	HotKeys []topKey       `json:"hot_keys"`
	Watches topWatches     `json:"watches"`
	Callers []callerRecord `json:"callers"` // the busiest; none if the viewer may not see them
}

// newTopRecord returns the load that the shards' leaders report, sorted by one of topSortKeys.
func newTopRecord(nodes []*kiloraftpb.NodeInfo, shards []*kiloraftpb.ShardInfo, sortKey string) topRecord {
	r := topRecord{Shards: []topShard{}, HotKeys: []topKey{}, Watches: newTopWatches(nodes)}
	loadByNode := map[uint64]loadRecord{}
	for _, s := range shards {
		info := NewShardRecord(s)
		one := topShard{ID: info.ID, Start: info.Start, End: info.End, Keyspace: info.Keyspace, Leader: info.Leader, Keys: info.Keys, Bytes: info.Bytes}
		if leader := api.LeaderReplica(s); leader != nil {
			one.loadRecord = loadRecord{leader.GetReadsPerSecond(), leader.GetWritesPerSecond(), leader.GetBytesWrittenPerSecond()}
			one.SplitAt, one.SplitReason = shard.FormatKey(leader.GetSplitKey()), leader.GetSplitReason()
			for _, k := range leader.GetHotKeys() {
				r.HotKeys = append(r.HotKeys, topKey{shard.FormatKey(k.GetKey()), info.ID, k.GetPerSecond()})
			}
		}
		load := loadByNode[one.Leader]
		load.add(one.loadRecord)
		loadByNode[one.Leader] = load
		r.Shards = append(r.Shards, one)
	}
	r.Nodes = output.ConvertAll(nodes, func(n *kiloraftpb.NodeInfo) topNode {
		return topNode{n.GetId(), n.GetAddress(), n.GetLive(), n.GetState(), n.GetShards(), n.GetLeaders(), n.GetBytes(), loadByNode[n.GetId()]}
	})
	r.sort(sortKey)
	return r
}

// topSortKeys are the values of --sort.
var topSortKeys = []string{"load", "reads", "writes", "bytes", "id"}

// sort sorts nodes and shards by one of topSortKeys, the largest first; by id, the lowest first.
func (r *topRecord) sort(sortKey string) {
	weight := func(l *loadRecord, bytes, id uint64) float64 {
		switch sortKey {
		case "reads":
			return l.Reads
		case "writes":
			return l.Writes
		case "bytes":
			return float64(bytes)
		case "id":
			return -float64(id)
		}
		return l.Reads + l.Writes
	}
	slices.SortStableFunc(r.Nodes, func(a, b topNode) int {
		return cmp.Or(cmp.Compare(weight(&b.loadRecord, b.Bytes, b.ID), weight(&a.loadRecord, a.Bytes, a.ID)), cmp.Compare(a.ID, b.ID))
	})
	slices.SortStableFunc(r.Shards, func(a, b topShard) int {
		return cmp.Or(cmp.Compare(weight(&b.loadRecord, b.Bytes, b.ID), weight(&a.loadRecord, a.Bytes, a.ID)), cmp.Compare(a.ID, b.ID))
	})
	slices.SortStableFunc(r.HotKeys, func(a, b topKey) int {
		return cmp.Or(cmp.Compare(b.PerSecond, a.PerSecond), cmp.Compare(a.Key, b.Key))
	})
}

// rateText formats a number per second.
func rateText(v float64) string {
	if v > 0 && v < 9.95 {
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return words.Count(uint64(v + 0.5))
}

// write writes the record in at most maxLines lines. 0 is no limit.
func (r *topRecord) write(w io.Writer, maxLines, width int) error {
	var total loadRecord
	for i := range r.Shards {
		total.add(r.Shards[i].loadRecord)
	}
	fmt.Fprintf(w, "%d nodes, %s shards   %s reads/s, %s writes/s, %s/s written\n", len(r.Nodes), words.Count(len(r.Shards)),
		rateText(total.Reads), rateText(total.Writes), words.Size(uint64(total.BytesWritten)))
	if r.Watches.Count > 0 {
		fmt.Fprintln(w, r.Watches)
		maxLines--
	}
	fmt.Fprintln(w)
	callers := r.Callers
	if maxLines > 0 && len(callers) > 0 {
		callers = callers[:min(len(callers), maxLines/8)]
		maxLines -= len(callers) + 2
	}
	rowsOf := divideLines(maxLines-2, len(r.Nodes), len(r.Shards), len(r.HotKeys))
	var nodes, shards, keys [][]string
	for _, n := range r.Nodes[:rowsOf[0]] {
		state := n.State
		if !n.Live {
			state = "unreachable"
		}
		nodes = append(nodes, []string{output.Decimal(n.ID), describe.Truncate(n.Address, 24), state, words.Count(n.Shards), words.Count(n.Leaders), words.Size(n.Bytes),
			rateText(n.Reads), rateText(n.Writes), words.Size(uint64(n.BytesWritten)) + "/s"})
	}
	for _, s := range r.Shards[:rowsOf[1]] {
		start, end := spanText(s.Keyspace, s.Start, s.End)
		shards = append(shards, []string{output.Decimal(s.ID), start, end, leaderText(s.Leader), words.Size(s.Bytes), rateText(s.Reads), rateText(s.Writes), s.SplitReason})
	}
	for _, k := range r.HotKeys[:rowsOf[2]] {
		keys = append(keys, []string{describe.Truncate(k.Key, 60), output.Decimal(k.Shard), rateText(k.PerSecond)})
	}
	err := output.WriteTable(w, []string{"NODE", "ADDRESS", "STATE", "SHARDS", "LEADERS", "DATA", "READS/S", "WRITES/S", "WRITTEN"}, nodes)
	fmt.Fprintln(w)
	err = errors.Join(err, output.WriteTable(w, []string{"SHARD", "START", "END", "LEADER", "DATA", "READS/S", "WRITES/S", "SPLIT DUE TO"}, shards))
	if len(keys) > 0 {
		fmt.Fprintln(w)
		err = errors.Join(err, output.WriteTable(w, []string{"HOT KEY", "SHARD", "PER SECOND"}, keys))
	}
	return errors.Join(err, callerLayout{width, "seconds"}.writeCalls(w, callers))
}

// divideLines divides the lines of a screen among the tables of nodes, shards and hot keys, and
// returns the rows of each. Nodes and hot keys have up to a third each, shards the rest. With
// lines of 0 or less there is no limit.
func divideLines(lines int, rows ...int) (rowsOf [3]int) {
	copy(rowsOf[:], rows)
	if lines <= 0 {
		return rowsOf
	}
	lines -= 5 // three headings, and two empty lines between the tables
	rowsOf[0] = max(0, min(rowsOf[0], lines/3))
	rowsOf[2] = max(0, min(rowsOf[2], lines/3))
	rowsOf[1] = max(0, min(rowsOf[1], lines-rowsOf[0]-rowsOf[2]))
	return rowsOf
}
