package admission

import (
	"context"
	"time"
)

const (
	scanSlots    = 32          // of one connection
	scanSlotTime = time.Second // after which a slot expires
)

// ReserveScanSlot waits until the connection may send another scan to the cluster. The caller calls release after the answer.
func (c *Connection) ReserveScanSlot(ctx context.Context) (release func(), err error) {
	select {
	case c.scans <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	expiry := time.AfterFunc(scanSlotTime, func() {
		c.expiredScans.Add(1)
		<-c.scans
	})
	return func() {
		if expiry.Stop() {
			<-c.scans
		} else {
			c.expiredScans.Add(-1)
		}
	}, nil
}
