package listener

import (
	"net"
	"sync/atomic"
	"time"
)

// Lent is a port that one server has until the next one takes it. Connections that arrive
// in between wait.
type Lent struct {
	*Port
	ended atomic.Bool
}

// Lend returns the port for one server.
func (l *Port) Lend() *Lent { return &Lent{Port: l} }

// Accept implements net.Listener.
func (l *Lent) Accept() (net.Conn, error) {
	conn, err := l.Port.Accept()
	if err != nil && l.ended.Load() {
		err = net.ErrClosed
	}
	return conn, err
}

// Close ends Accept, and leaves the port open.
func (l *Lent) Close() error {
	l.ended.Store(true)
	return l.SetDeadline(time.Unix(1, 0))
}

// TakeBack makes the port usable for the next server. It is called after the last Accept.
func (l *Lent) TakeBack() { _ = l.SetDeadline(time.Time{}) } // if the port is broken the next Accept fails
