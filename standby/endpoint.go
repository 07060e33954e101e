package standby

import (
	"context"
	"net"
	"path"
	"strings"

	"github.com/kiloraft/kiloraft/migrate/etcdimport"
)

// endpoint is an address or a URL, as etcd's client takes them.
type endpoint struct{ scheme, address string }

func parseEndpoint(text string) endpoint {
	if scheme, address, ok := strings.Cut(text, "://"); ok {
		return endpoint{scheme, strings.TrimSuffix(address, "/")}
	}
	return endpoint{address: text}
}

func (e endpoint) isSocket() bool { return strings.HasPrefix(e.scheme, "unix") }

// authority returns the name by which HTTP and TLS know the server.
func (e endpoint) authority() string { return path.Base(e.address) }

func (e endpoint) usesTLS(cfg etcdimport.Etcd) bool {
	return e.scheme == "https" || e.scheme == "unixs" || (e.scheme != "http" && cfg.TLS != nil)
}

// isLocal reports whether the endpoint leads to whichever machine dials it.
func (e endpoint) isLocal() bool {
	host, _, _ := net.SplitHostPort(e.address)
	ip := net.ParseIP(host)
	return e.isSocket() || host == "localhost" || ip.IsLoopback() || ip.IsUnspecified()
}

// on replaces a host like 0.0.0.0, which stands for all addresses of a server, by the host of one of them.
func (e endpoint) on(known endpoint) endpoint {
	host, port, _ := net.SplitHostPort(e.address)
	if other, _, err := net.SplitHostPort(known.address); err == nil && net.ParseIP(host).IsUnspecified() {
		e.address = net.JoinHostPort(other, port)
	}
	return e
}

func (e endpoint) String() string { return strings.TrimPrefix(e.scheme+"://"+e.address, "://") }

func (e endpoint) dial(ctx context.Context) (net.Conn, error) {
	network := "tcp"
	if e.isSocket() {
		network = "unix"
	}
	return (&net.Dialer{Timeout: memberTimeout}).DialContext(ctx, network, e.address)
}

// probe returns nil if the endpoint accepts a connection.
func (e endpoint) probe(ctx context.Context) error {
	conn, err := e.dial(ctx)
	if err == nil {
		_ = conn.Close()
	}
	return err
}
