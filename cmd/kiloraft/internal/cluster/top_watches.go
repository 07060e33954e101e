package cluster

import (
	"fmt"
	"time"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// topWatches are the watches of all nodes. A watch counts once for each of its shards that has a leader.
type topWatches struct {
	Count     uint64 `json:"count"`
	Behind    uint64 `json:"behind"` // they wait for their client or for the disk
	RingBytes uint64 `json:"ring_bytes"`
	HeldBack  uint64 `json:"held_back"` // they wait until a shard is closed
	// The longest of these waits:
	HeldBackShard   uint64  `json:"held_back_shard"` // 0: none
	HeldBackSeconds float64 `json:"held_back_seconds"`
}

func newTopWatches(nodes []*kiloraftpb.NodeInfo) (w topWatches) {
	for _, n := range nodes {
		g := n.GetGauges()
		w.Count += uint64(g["watches"])
		w.Behind += uint64(g["watches_behind"])
		w.RingBytes += uint64(g["watch_ring_bytes"])
		w.HeldBack += uint64(g["watches_held_back"])
		if seconds := g["watches_held_back_seconds"]; seconds > w.HeldBackSeconds {
			w.HeldBackSeconds, w.HeldBackShard = seconds, uint64(g["watches_held_back_shard"])
		}
	}
	return w
}

func (w topWatches) String() string {
	text := fmt.Sprintf("watches: %s (counted per shard), %s buffered, %s lagging, %s blocked", words.Count(w.Count), words.Size(w.RingBytes), words.Count(w.Behind), words.Count(w.HeldBack))
	if w.HeldBackShard != 0 {
		text += fmt.Sprintf(", longest by shard %d (%s)", w.HeldBackShard, words.Duration(time.Duration(w.HeldBackSeconds*float64(time.Second)).Round(time.Millisecond)))
	}
	return text
}
