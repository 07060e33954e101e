package authn

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/shard"
)

// Members tells members from clients on the peer port of `kiloraft etcd`, if their certificates do not (certs.Doubt).
// It is safe for concurrent use. There are two questions:
//
//   - Who may speak the protocols between nodes? As in etcd, nearly everybody whom the handshake admits (MayBePeer). A
//     stricter rule would need the current roster, which a node gets only through these protocols.
//   - Who needs no user for all other calls? The owners of this member's certificates, and of those with which other
//     members have connected for raft messages. Everybody else is a client, as at the client URLs.
//
// Nothing is stored or sent for this.
type Members struct {
	authenticator *Authenticator
	host          string // this member's
	betweenNodes  func(method string, claimsNode bool) bool

	mu        sync.Mutex
	self      shard.NodeID
	roster    func() catalog.Roster
	started   time.Time
	connected map[shard.NodeID]connectedMember
}

type connectedMember struct {
	certificate certs.Info
	host        string
}

const (
	// connectedMax is the number of nodes from which on those that have left the roster are forgotten.
	connectedMax = 256
	// connectWait is the time after a node's start in which the members that run connect to it.
	connectWait = 3 * time.Second
	connectPoll = 10 * time.Millisecond
)

// NewMembers returns the Members of the member at an address. betweenNodes reports whether nodes make such a call.
func NewMembers(a *Authenticator, address string, betweenNodes func(method string, claimsNode bool) bool) *Members {
	return &Members{authenticator: a, host: hostOf(address), betweenNodes: betweenNodes,
		roster: func() catalog.Roster { return nil }, connected: map[shard.NodeID]connectedMember{}}
}

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // no certificate names ""
	return host
}

// Follow is called when the node has started. roster does not block.
func (m *Members) Follow(self shard.NodeID, roster func() catalog.Roster) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.self, m.roster, m.started = self, roster, time.Now()
}

// Connected records the certificate of a connection that the transport has accepted as that of a node.
func (m *Members) Connected(id shard.NodeID, address string, certificate certs.Info) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.connected) >= connectedMax {
		maps.DeleteFunc(m.connected, func(id shard.NodeID, _ connectedMember) bool { return m.roster().Find(id) == nil })
	}
	m.connected[id] = connectedMember{certificate, hostOf(address)}
}

// trusts reports whether a certificate has a member's rights in the call of ctx.
func (m *Members) trusts(ctx context.Context, c certs.Info) bool {
	if method, _ := grpc.Method(ctx); m.betweenNodes(method, claimsNodeRole(ctx)) {
		return m.MayBePeer(c)
	}
	return m.isMember(c)
}

// MayBePeer reports whether a certificate may speak the protocols between nodes. That of a user who is not root may
// not, if it names no member's host, and this member's own shows that members have no such certificates.
func (m *Members) MayBePeer(c certs.Info) bool {
	if c.Doubt == nil || !c.Doubt.CallsAsServer() {
		return true
	}
	view, _ := m.authenticator.view()
	if !view.Policy().Enabled || !m.mayBeRestricted(c) || m.mayBeRestricted(c.Doubt.Calling) || m.isMember(c) {
		return true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	roster := m.roster()
	return roster == nil || slices.ContainsFunc(roster, func(other catalog.Member) bool {
		return other.ID != m.self && namesHostOf(c, other)
	})
}

// mayBeRestricted reports whether a certificate names a user who is not root, or the node does not know its users yet.
func (m *Members) mayBeRestricted(c certs.Info) bool {
	view, known := m.authenticator.LastView()
	rights := view.Rights(c.Identity.Name)
	return !known || (rights != nil && !rights.IsRoot())
}

// isMember has to go by the host for a member that has not connected since this one started. Operators run commands on
// the machine of a member that is down.
func (m *Members) isMember(c certs.Info) bool {
	if c.Doubt == nil || c.HasOwnerOf(c.Doubt.Serving, m.host) || c.HasOwnerOf(c.Doubt.Calling, m.host) {
		return true
	}
	if m.hasConnected(c) {
		return true
	}
	isAt := func(other catalog.Member) bool { return namesHostOf(c, other) }
	return !m.mayBeRestricted(c) && (c.Doubt.HasAllowedHost || slices.ContainsFunc(m.absent(), isAt))
}

func (m *Members) hasConnected(c certs.Info) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, other := range m.connected {
		if c.HasOwnerOf(other.certificate, other.host) {
			return true
		}
	}
	return false
}

// absent returns the other members that have run, and have not connected to this process.
func (m *Members) absent() (absent []catalog.Member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, other := range m.roster() {
		if _, connected := m.connected[other.ID]; !connected && other.Started && other.ID != m.self {
			absent = append(absent, other)
		}
	}
	return absent
}

func namesHostOf(c certs.Info, m catalog.Member) bool {
	return c.Covers(hostOf(m.Address)) == nil || slices.ContainsFunc(m.PeerURLs, func(url string) bool {
		address, _ := member.Address(url)
		return c.Covers(hostOf(address)) == nil
	})
}

// Await holds a call that has come before the connection of its member may have, until connectWait after the start. A
// refusal would end a backup that runs through a rolling restart.
func (m *Members) Await(ctx context.Context) {
	c, _ := certs.CallerFromContext(ctx)
	for c.Doubt != nil && m.expectsConnections() && !m.trusts(ctx, c) && ctx.Err() == nil {
		time.Sleep(connectPoll)
	}
}

func (m *Members) expectsConnections() bool {
	m.mu.Lock()
	started, roster := m.started, m.roster()
	m.mu.Unlock()
	return time.Since(started) < connectWait && (roster == nil || len(m.absent()) > 0)
}
