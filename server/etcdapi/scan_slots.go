package etcdapi

// Nodes serve reads in the order of arrival. A client with 1,000 ranges under way would put 1,000 pages before every get of
// another client. So the scans of one connection take turns.

import (
	"context"
	"time"
)

const (
	scanSlots = 32 // of one connection
	// scanSlotTime is how long a scan keeps its slot. One that waits for a shard without a majority must not stop the others.
	scanSlotTime = time.Second
)

// takeScanSlot waits until the connection of a call may send another scan to the cluster. The caller calls done after the answer.
func takeScanSlot(ctx context.Context) (done func(), err error) {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok {
		return func() {}, nil
	}
	slots := c.memory.share.scans
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	expiry := time.AfterFunc(scanSlotTime, func() { <-slots })
	return func() {
		if expiry.Stop() {
			<-slots
		}
	}, nil
}
