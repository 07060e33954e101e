package dnscache

import (
	"context"
	"net"

	"golang.org/x/net/dns/dnsmessage"
)

// strict changes a resolver so that a lookup fails if the query for any search domain fails. Otherwise Go reports only
// the result for the bare name, which is usually "no such host".
//
// StrictErrors is not enough, because it covers timeouts and SERVFAIL, but not REFUSED or the other error codes. The
// resolver's connections therefore report those as SERVFAIL.
func strict(r *net.Resolver) *net.Resolver {
	dial := r.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	r.StrictErrors = true
	r.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if udp, ok := conn.(*net.UDPConn); ok {
			return strictPackets{udp}, nil
		}
		return &strictStream{Conn: conn}, nil
	}
	return r
}

const (
	// The result code is in the low bits of this byte of a message (RFC 1035, section 4.1.1).
	codeOffset, codeMask = 3, 0x0f
	// lengthBytes precede a message in a stream.
	lengthBytes = 2
)

// generalizeFailure replaces an error code at b[offset] with SERVFAIL. The offset may lie outside b.
func generalizeFailure(b []byte, offset int) {
	if offset < 0 || offset >= len(b) {
		return
	}
	code := dnsmessage.RCode(b[offset] & codeMask)
	if code != dnsmessage.RCodeSuccess && code != dnsmessage.RCodeNameError {
		b[offset] = b[offset]&^codeMask | byte(dnsmessage.RCodeServerFailure)
	}
}

// strictPackets remains a net.PacketConn, by which Go recognizes that messages have no length before them.
type strictPackets struct{ *net.UDPConn }

var _ net.PacketConn = strictPackets{}

func (c strictPackets) Read(b []byte) (int, error) {
	n, err := c.UDPConn.Read(b)
	generalizeFailure(b[:n], codeOffset)
	return n, err
}

// strictStream carries one response, because Go dials for each query.
type strictStream struct {
	net.Conn
	bytesRead int
}

func (c *strictStream) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	generalizeFailure(b[:n], lengthBytes+codeOffset-c.bytesRead)
	c.bytesRead += n
	return n, err
}
