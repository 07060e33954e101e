package proxy

import (
	"net"
	"time"
)

const (
	// burstTime is how much unused time a throttled link can make up for. It covers sleeps that end late.
	burstTime = 20 * time.Millisecond
	// throttledBufferBytes is the receive buffer of a throttled connection. The kernel's default grows to megabytes,
	// which would be a queue of seconds that no sender can reorder.
	throttledBufferBytes = 64 << 10
)

// traffic is the data of all connections on a link.
type traffic struct {
	bytes          uint64
	bytesPerSecond int       // 0: no limit
	busyUntil      time.Time // when the link has transmitted all data that was read
}

// Throttle limits the bandwidth of each of some links. The connections of a link share it. Call Throttle before
// they are opened.
func (px *Proxy) Throttle(links []Link, bytesPerSecond int) {
	px.mu.Lock()
	defer px.mu.Unlock()
	for _, link := range links {
		t := px.traffic[link]
		t.bytesPerSecond = bytesPerSecond
		px.traffic[link] = t
	}
}

// Bytes returns how much data has entered a link.
func (px *Proxy) Bytes(link Link) uint64 {
	px.mu.Lock()
	defer px.mu.Unlock()
	return px.traffic[link].bytes
}

// transmit counts data that enters a link, and returns how long the link needs for it and for the data ahead of it.
func (px *Proxy) transmit(link Link, bytes int) (wait time.Duration) {
	px.mu.Lock()
	defer px.mu.Unlock()
	t := px.traffic[link]
	t.bytes += uint64(bytes)
	if t.bytesPerSecond > 0 {
		now := time.Now()
		wait = max(t.busyUntil.Sub(now), -burstTime) + time.Duration(bytes)*time.Second/time.Duration(t.bytesPerSecond)
		t.busyUntil = now.Add(wait)
	}
	px.traffic[link] = t
	return wait
}

// limitBuffer shrinks the receive buffer of the connection from which a link is read, if the link is throttled.
func (px *Proxy) limitBuffer(conn net.Conn, link Link) {
	px.mu.Lock()
	throttled := px.traffic[link].bytesPerSecond > 0
	px.mu.Unlock()
	if tcp, ok := conn.(*net.TCPConn); ok && throttled {
		_ = tcp.SetReadBuffer(throttledBufferBytes) // it fails only for a closed connection
	}
}
