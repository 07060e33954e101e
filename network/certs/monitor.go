package certs

import (
	"context"
	"errors"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/shard"
)

// MonitoredCredentials are the credentials of one gRPC connection. They remember two things that
// gRPC hides: the error by which the connection was denied, of which gRPC keeps only the text, and
// how many bytes have arrived, of which gRPC reports only whole messages.
type MonitoredCredentials struct {
	credentials.TransportCredentials
	denied *atomic.Pointer[shard.DeniedError]
	bytes  *atomic.Uint64
}

// Monitor returns credentials that monitor their connection.
func Monitor(c credentials.TransportCredentials) MonitoredCredentials {
	return MonitoredCredentials{c, new(atomic.Pointer[shard.DeniedError]), new(atomic.Uint64)}
}

// Bytes returns the number of bytes that have arrived since the handshake.
func (w MonitoredCredentials) Bytes() uint64 { return w.bytes.Load() }

// Reason returns why a call with the error err has failed: the error by which the connection was
// denied, if there is one, otherwise err. It returns nil if err is nil.
func (w MonitoredCredentials) Reason(err error) error {
	if denied := w.denied.Load(); err != nil && denied != nil {
		return denied
	}
	return err
}

func (w MonitoredCredentials) remember(err error) {
	var denied *shard.DeniedError
	if errors.As(err, &denied) {
		w.denied.Store(denied)
	}
}

// ClientHandshake implements credentials.TransportCredentials.
func (w MonitoredCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := w.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		w.remember(err)
		return nil, nil, err
	}
	w.denied.Store(nil)
	return monitoredConn{conn, w}, info, nil
}

// Clone implements credentials.TransportCredentials.
func (w MonitoredCredentials) Clone() credentials.TransportCredentials {
	return MonitoredCredentials{w.TransportCredentials.Clone(), w.denied, w.bytes}
}

func (w MonitoredCredentials) forProtocol(protocol string) credentials.TransportCredentials {
	return MonitoredCredentials{ForProtocol(w.TransportCredentials, protocol), w.denied, w.bytes}
}

type monitoredConn struct {
	net.Conn
	credentials MonitoredCredentials
}

func (c monitoredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.credentials.bytes.Add(uint64(n))
	if err != nil {
		c.credentials.remember(err)
	}
	return n, err
}
