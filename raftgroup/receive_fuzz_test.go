package raftgroup

import (
	"errors"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

// FuzzReceive: whatever a node sends, in the name of any node and replica, nothing panics, and the store
// can be opened afterwards.
func FuzzReceive(f *testing.F) {
	for _, m := range sampleMessages() {
		for _, id := range []shard.ID{5, 6} {
			f.Add(uint8(2), appendMessage(nil, id, nil, m, 0, messageBytes(id, nil, m, 0)))
		}
	}
	f.Add(uint8(3), appendRemovalNotice(nil, 5, 1, 9))
	f.Add(uint8(2), appendRemovalInquiry(nil, 5, 3))
	f.Add(uint8(0), appendDatagram(appendRemovalInquiry(nil, 77, 1), []byte("note")))
	f.Fuzz(func(t *testing.T, from uint8, frame []byte) {
		c := newCluster(t, 1, 3)
		c.raftMayPanic = true
		c.bootstrap(5, 1, 2, 3)
		n := c.node(1)
		n.start()
		if err := n.host.Receive(shard.NodeID(from), frame); err != nil && !errors.Is(err, shard.ErrMalformed) {
			t.Fatal(err)
		}
		c.runFor(500 * time.Millisecond)
		n.crash()
		n.start() // what it has written can be read
		if ts, found, err := n.engine.Tombstone(5); err != nil || found && ts.NextReplica <= 1 {
			t.Fatalf("tombstone %+v, %v", ts, err)
		}
	})
}
