package proxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// External is the number of clients and commands, which are not nodes.
const External = 0

// Proxy is a TCP proxy in front of every node. It knows the source and the target of every byte,
// in both directions of a connection, and applies the current state of that link: blocked,
// delayed or lossy. TCP loses no data while a connection lives. So lost data arrives late, as if
// it was retransmitted, or the connection breaks.
type Proxy struct {
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup

	mu        sync.Mutex
	rnd       *rand.Rand
	links     [][]linkState // by source and target
	traffic   map[Link]traffic
	changed   chan struct{} // closed and replaced whenever a link changes
	open      map[net.Conn]struct{}
	listeners []net.Listener
}

// linkState is the state of a link. Faults add up, so that each can be undone separately.
type linkState struct {
	blocks int           // above 0: nothing passes
	delay  time.Duration // of all data
	loss   float64       // probability for each chunk
}

// New returns a Proxy for the nodes from 1 to nodes. rnd decides which data is lost.
func New(nodes int, rnd *rand.Rand) *Proxy {
	px := &Proxy{rnd: rnd, links: make([][]linkState, nodes+1), changed: make(chan struct{}), open: map[net.Conn]struct{}{}}
	px.traffic = map[Link]traffic{}
	for i := range px.links {
		px.links[i] = make([]linkState, nodes+1)
	}
	px.ctx, px.cancel = context.WithCancel(context.Background())
	return px
}

// change changes the link from source to target.
func (px *Proxy) change(source, target int, alter func(*linkState)) {
	px.mu.Lock()
	defer px.mu.Unlock()
	alter(&px.links[source][target])
	close(px.changed)
	px.changed = make(chan struct{})
}

// Serve accepts connections to a node. dial opens a connection to the node on behalf of source.
// sourceOf returns who has opened a connection.
func (px *Proxy) Serve(target int, listener net.Listener, dial func(source int) (net.Conn, error), sourceOf func(net.Conn) int) {
	px.mu.Lock()
	px.listeners = append(px.listeners, listener)
	px.mu.Unlock()
	px.done.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return // closed
			}
			px.done.Go(func() { px.connect(conn, target, dial, sourceOf) })
		}
	})
}

// dialTimeout is how long a new connection waits for a blocked link.
const dialTimeout = 20 * time.Second

// connect forwards one connection until it ends.
func (px *Proxy) connect(downstream net.Conn, target int, dial func(source int) (net.Conn, error), sourceOf func(net.Conn) int) {
	defer px.track(downstream)()
	source := sourceOf(downstream)
	timeout, cancel := context.WithTimeout(px.ctx, dialTimeout)
	defer cancel()
	if !px.awaitUnblocked(timeout, source, target) || !px.awaitUnblocked(timeout, target, source) {
		reset(downstream)
		return
	}
	upstream, err := dial(source)
	if err != nil {
		reset(downstream)
		return
	}
	defer px.track(upstream)()
	px.limitBuffer(downstream, Link{source, target})
	px.limitBuffer(upstream, Link{target, source})
	ctx, broken := context.WithCancel(px.ctx)
	defer broken()
	var both sync.WaitGroup
	forward := func(in, out net.Conn, source, target int) {
		if !px.forward(ctx, in, out, source, target) {
			broken()
			reset(downstream)
			reset(upstream)
		}
	}
	both.Go(func() { forward(downstream, upstream, source, target) })
	both.Go(func() { forward(upstream, downstream, target, source) })
	both.Wait()
}

// track closes a connection together with the proxy. The returned function closes it and stops
// tracking.
func (px *Proxy) track(conn net.Conn) func() {
	px.mu.Lock()
	defer px.mu.Unlock()
	px.open[conn] = struct{}{}
	if px.ctx.Err() != nil {
		_ = conn.Close()
	}
	return func() {
		px.mu.Lock()
		defer px.mu.Unlock()
		delete(px.open, conn)
		_ = conn.Close()
	}
}

// reset closes a connection at once and discards data in flight.
func reset(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = conn.Close()
}

// awaitUnblocked waits until a link is open. It returns false if ctx ends first.
func (px *Proxy) awaitUnblocked(ctx context.Context, source, target int) bool {
	for {
		px.mu.Lock()
		blocked, changed := px.links[source][target].blocks > 0, px.changed
		px.mu.Unlock()
		if !blocked {
			return ctx.Err() == nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

const (
	chunkBytes = 16 << 10
	// chunksInFlight is the number of delayed chunks per direction: the largest window of TCP in Linux. Further data is
	// not read.
	chunksInFlight = 384
	// retransmitDelay is the delay of a lost chunk. It doubles with every further loss.
	retransmitDelay = 200 * time.Millisecond
	// One lost chunk in breakOneIn breaks the connection.
	breakOneIn = 12
)

// chunk is some data in flight.
type chunk struct {
	bytes []byte
	due   time.Time
}

// forward forwards one direction of a connection. It returns true at the end of the data, and
// false if the connection breaks.
func (px *Proxy) forward(ctx context.Context, in, out net.Conn, source, target int) bool {
	timer, err := newTimer()
	if err != nil {
		return false
	}
	defer timer.close()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	chunks := make(chan chunk, chunksInFlight)
	var broken bool
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(chunks)
		for buffer := make([]byte, chunkBytes); ; {
			n, err := in.Read(buffer)
			p := chunk{bytes: bytes.Clone(buffer[:n])}
			time.Sleep(px.transmit(Link{source, target}, n))
			px.mu.Lock()
			p.due = time.Now().Add(px.links[source][target].delay)
			px.mu.Unlock()
			if n > 0 {
				select {
				case chunks <- p:
				case <-ctx.Done():
					return
				}
			}
			if err != nil {
				broken = !errors.Is(err, io.EOF)
				return
			}
		}
	})
	delivered := true
	for p := range chunks {
		if delivered = px.deliver(ctx, timer, p, out, source, target); !delivered {
			break
		}
	}
	if !delivered {
		stop()
		_ = in.SetReadDeadline(time.Unix(1, 0)) // ends the reader
		reading.Wait()
		return false
	}
	reading.Wait()
	// A blocked link holds back the end of a connection, too.
	if !px.awaitUnblocked(ctx, source, target) || broken {
		return false
	}
	if tcp, ok := out.(*net.TCPConn); ok {
		return tcp.CloseWrite() == nil
	}
	return false
}

// deliver writes a chunk when it is due.
func (px *Proxy) deliver(ctx context.Context, timer *timer, p chunk, out net.Conn, source, target int) bool {
	pause := time.Until(p.due)
	for resend := retransmitDelay; ; resend *= 2 {
		lost, breaks := px.loses(source, target)
		if breaks {
			return false
		}
		if !lost {
			break
		}
		pause += resend
	}
	if pause > 0 && !timer.sleep(ctx, pause) {
		return false
	}
	if !px.awaitUnblocked(ctx, source, target) {
		return false
	}
	_, err := out.Write(p.bytes)
	return err == nil
}

func (px *Proxy) loses(source, target int) (lost, breaks bool) {
	px.mu.Lock()
	defer px.mu.Unlock()
	loss := px.links[source][target].loss
	lost = loss > 0 && px.rnd.Float64() < loss
	return lost, lost && px.rnd.IntN(breakOneIn) == 0
}

// Close closes all connections and waits until everything has ended.
func (px *Proxy) Close() {
	px.cancel()
	px.mu.Lock()
	for _, listener := range px.listeners {
		_ = listener.Close()
	}
	for conn := range px.open {
		_ = conn.Close()
	}
	px.mu.Unlock()
	px.done.Wait()
}
