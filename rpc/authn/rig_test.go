package authn

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"net/netip"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

const tokenTTL = time.Hour

// rig is an Authenticator with a policy that the test changes. It begins with authentication on, and with the users root, app and
// other. Their passwords are their names. app reads the keys from a to c.
type rig struct {
	*Authenticator
	t        testing.TB
	current  atomic.Pointer[auth.View]
	sequence atomic.Uint64
	heard    *policyseq.Heard
	stale    atomic.Bool
	changed  func()
}

func (r *rig) Held() (*auth.View, uint64, bool) {
	return r.current.Load(), r.sequence.Load(), !r.stale.Load()
}

func (r *rig) Heard() *policyseq.Heard { return r.heard }
func (r *rig) Subscribe(f func())      { r.changed = f }
func (r *rig) TokenTTL() time.Duration { return tokenTTL }

func newRig(t testing.TB) *rig {
	r := &rig{Authenticator: New(nil), t: t}
	r.current.Store(auth.NewView(&auth.Policy{}))
	r.Follow(r)
	for _, name := range []string{"root", "app", "other"} {
		r.change(func(p *auth.Policy) error { return p.AddUser(name, cheapHash(name), false) })
	}
	r.change(func(p *auth.Policy) error { return p.AddRole("reader") }, grantRead("a", "c"),
		func(p *auth.Policy) error { return p.GrantRole("app", "reader") },
		func(p *auth.Policy) error { return p.GrantRole("root", "root") }, enable(1))
	return r
}

type edit = func(*auth.Policy) error

// change installs one view with all edits.
func (r *rig) change(edits ...edit) {
	r.t.Helper()
	next := r.current.Load().Policy().Clone()
	for _, edit := range edits {
		if err := edit(next); err != nil {
			r.t.Fatal(err)
		}
	}
	r.current.Store(auth.NewView(next))
	r.changed()
}

func enable(key byte) edit {
	return func(p *auth.Policy) error { return p.Enable(bytes.Repeat([]byte{key}, auth.TokenKeyBytes)) }
}

func disable(p *auth.Policy) error {
	p.Disable()
	return nil
}

func grantRead(start, end string) edit {
	return func(p *auth.Policy) error {
		return p.GrantPermission("reader", auth.Permission{Access: auth.Read, Key: []byte(start), RangeEnd: []byte(end)})
	}
}

func revoke(start, end string) edit {
	return func(p *auth.Policy) error { return p.RevokePermission("reader", []byte(start), []byte(end)) }
}

func newPassword(p *auth.Policy) error { return p.SetPassword("app", cheapHash("new")) }
func deleteApp(p *auth.Policy) error   { return p.DeleteUser("app") }

func cheapHash(password string) []byte {
	hash, _ := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	return hash
}

func (r *rig) token(user string) string {
	r.t.Helper()
	token, err := r.LogIn(r.connect(Port{}), user, user)
	if err != nil {
		r.t.Fatal(err)
	}
	return token
}

type fakeConnection struct {
	net.Addr
	port     Port
	closed   context.Context
	admitted atomic.Bool
	charged  atomic.Int64
}

func (c *fakeConnection) Closed() context.Context  { return c.closed }
func (c *fakeConnection) Port() *Port              { return &c.port }
func (c *fakeConnection) Admitted() bool           { return c.admitted.Load() }
func (c *fakeConnection) ChargeStranger(bytes int) { c.charged.Add(int64(bytes)) }
func (c *fakeConnection) Admit()                   { c.admitted.Store(true) }

// connect returns the context of calls on a new connection from loopback.
func (r *rig) connect(port Port, options ...func(*peer.Peer)) context.Context {
	closed, cancel := context.WithCancel(context.Background())
	r.t.Cleanup(cancel)
	p := &peer.Peer{LocalAddr: &fakeConnection{port: port, closed: closed}}
	from("127.0.0.1")(p)
	for _, option := range options {
		option(p)
	}
	return peer.NewContext(closed, p)
}

func from(ip string) func(*peer.Peer) {
	return func(p *peer.Peer) { p.Addr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(ip), 1)) }
}

func certificate(name string, role certs.Role) func(*peer.Peer) {
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: name}, URIs: []*url.URL{{Scheme: "urn", Opaque: "kiloraft:role:" + string(role)}}}
	return func(p *peer.Peer) {
		p.AuthInfo = credentials.TLSInfo{State: tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}, VerifiedChains: [][]*x509.Certificate{{leaf}}}}
	}
}

func with(ctx context.Context, keysAndValues ...string) context.Context {
	return metadata.NewIncomingContext(ctx, metadata.Pairs(keysAndValues...))
}

func (r *rig) identify(ctx context.Context) Caller {
	r.t.Helper()
	caller, err := r.Identify(ctx)
	if err != nil {
		r.t.Fatal(err)
	}
	return caller
}
