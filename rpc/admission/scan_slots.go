package admission

import (
	"context"
	"time"
)

const (
	scanSlots    = 32          // of one connection, for each PacerID
	scanSlotTime = time.Second // after which a slot expires
)

// ReserveScanSlot waits until the connection may send another scan to the cluster. The caller calls release after the answer.
// The scans of each pacer have slots of their own, because they hold them while they wait for it.
func (c *Connection) ReserveScanSlot(ctx context.Context, pacer PacerID) (release func(), err error) {
	slots := c.scans[pacer]
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	began, expiry := time.Now(), time.AfterFunc(scanSlotTime, func() {
		c.addScanTime(-scanSlotTime)
		<-slots
	})
	return func() {
		if !expiry.Stop() {
			return
		}
		held := time.Since(began)
		if ctx.Err() != nil {
			held = -held
		}
		c.addScanTime(held)
		<-slots
	}, nil
}

// addScanTime keeps the balance of the time for which slots were lately held: by scans that completed, less by those
// that did not. It is an estimate, so a lost update does not matter.
func (c *Connection) addScanTime(held time.Duration) {
	const bound = int64(scanSlots * scanSlotTime / 4)
	c.usefulScanTime.Store(min(max(c.usefulScanTime.Load()+int64(held), -bound), bound))
}
