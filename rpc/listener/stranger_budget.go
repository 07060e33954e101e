package listener

// A limit on the number of strangers would have to assume the worst of each, and leave room for a few hundred. But
// thousands of clients are strangers at once when they reconnect, and these cost little. So a connection is charged
// for what it does, from Accept until it is admitted or closed.

import (
	"container/list"
	"sync"
)

const (
	// quietStrangerBytes is the memory of a connection that has sent at most quietReadBytes, which is enough for a
	// handshake and a login.
	quietStrangerBytes = 40 << 10
	quietReadBytes     = 4 << 10
	// bytesPerReadByte is the charge for each further byte up to strangerBytesMax. Headers grow when they are decoded.
	bytesPerReadByte = 8
)

// strangerBudget bounds the memory of the strangers in one table of connections.
type strangerBudget struct {
	bytesMax int

	mu    sync.Mutex
	bytes int
	open  list.List // of *Connection, the oldest first
}

// strangerCharge is what one connection holds of a strangerBudget, whose lock guards it.
type strangerCharge struct {
	element *list.Element // nil once the connection is admitted or closed
	bytes   int
}

func (b *strangerBudget) add(c *Connection) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c.charge.element = b.open.PushBack(c)
}

// charge adds bytes to a stranger. It removes and returns the oldest ones, until the others fit.
func (b *strangerBudget) charge(c *Connection, bytes int) (evicted []*Connection) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.charge.element == nil {
		return nil
	}
	c.charge.bytes += bytes
	b.bytes += bytes
	for b.bytes > b.bytesMax {
		oldest := b.open.Front().Value.(*Connection)
		b.removeLocked(oldest)
		evicted = append(evicted, oldest)
	}
	return evicted
}

func (b *strangerBudget) remove(c *Connection) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.removeLocked(c)
}

func (b *strangerBudget) removeLocked(c *Connection) {
	if c.charge.element != nil {
		b.open.Remove(c.charge.element)
		b.bytes -= c.charge.bytes
		c.charge = strangerCharge{}
	}
}

// Admit ends the bounds of a stranger.
func (c *Connection) Admit() {
	c.port.All.strangers.remove(c)
	c.admission.Admit()
}

// chargeStranger closes the oldest strangers if the bytes do not fit. They may be negative.
func (c *Connection) chargeStranger(bytes int) {
	if c.admitted.Load() {
		return
	}
	all := c.port.All
	for _, oldest := range all.strangers.charge(c, bytes) {
		all.warn("too many unauthenticated connections: closing the oldest; "+
			"if these are your clients, raise --memory or issue certificates to them", "closing", oldest.RemoteAddr())
		_ = oldest.Close()
	}
}

// chargeRead charges a stranger for bytes that it has sent. Beyond strangerBytesMax, HTTP/2 is no longer read and
// HTTP/1.1 is discarded.
func (c *Connection) chargeRead(bytes int) {
	before := max(c.receivedBytes, quietReadBytes)
	c.receivedBytes = min(c.receivedBytes+bytes, strangerBytesMax)
	if c.receivedBytes > before {
		c.chargeStranger((c.receivedBytes - before) * bytesPerReadByte)
	}
}

// HandshakesMax implements certs.HandshakeLimiter. Handshakes leave an eighth of the budget, so that callers who only
// open sockets do not evict the clients that are logging in.
func (l *Port) HandshakesMax() int { return l.All.strangers.bytesMax / 8 * 7 / quietStrangerBytes }
