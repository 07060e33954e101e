package dnstest

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// Domain is the suffix of the names that resolve to 127.0.0.1. No other name exists.
const Domain = ".outage.test"

// Server is a name server.
type Server struct {
	Down     atomic.Bool // lookups in Domain fail
	resolved sync.Map
	scripts  sync.Map
}

// Install replaces net.DefaultResolver. Call it while the package is initialized, before any test can read that.
func Install() *Server {
	s := new(Server)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go s.serve(far)
		return near, nil
	}}
	return s
}

// HasResolved reports whether the server has given out the address of a host.
func (s *Server) HasResolved(host string) bool {
	_, ok := s.resolved.Load(host + ".")
	return ok
}

// Script makes a function respond to the queries for a host. It returns the addresses of the type, and the result code.
func (s *Server) Script(host string, respond func(dnsmessage.Type) ([]netip.Addr, dnsmessage.RCode)) {
	s.scripts.Store(host+".", respond)
}

// Delete makes the server respond that a host does not exist, until the test ends.
func (s *Server) Delete(t testing.TB, host string) {
	s.Script(host, func(dnsmessage.Type) ([]netip.Addr, dnsmessage.RCode) { return nil, dnsmessage.RCodeNameError })
	t.Cleanup(func() { s.scripts.Delete(host + ".") })
}

func resource(q dnsmessage.Question, ip netip.Addr) dnsmessage.Resource {
	r := dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}}
	r.Body = &dnsmessage.AAAAResource{AAAA: ip.As16()}
	if ip.Is4() {
		r.Body = &dnsmessage.AResource{A: ip.As4()}
	}
	return r
}

func (s *Server) serve(conn net.Conn) {
	defer conn.Close()
	var size uint16
	_ = binary.Read(conn, binary.BigEndian, &size)
	query, _ := io.ReadAll(io.LimitReader(conn, int64(size)))
	var m dnsmessage.Message
	if m.Unpack(query) != nil {
		return
	}
	m.Response, m.Authoritative = true, true
	q := m.Questions[0]
	switch script, scripted := s.scripts.Load(q.Name.String()); {
	case scripted:
		var ips []netip.Addr
		ips, m.RCode = script.(func(dnsmessage.Type) ([]netip.Addr, dnsmessage.RCode))(q.Type)
		for _, ip := range ips {
			m.Answers = append(m.Answers, resource(q, ip))
		}
	case !strings.HasSuffix(q.Name.String(), Domain+"."):
		m.RCode = dnsmessage.RCodeNameError
	case s.Down.Load():
		m.RCode = dnsmessage.RCodeServerFailure
	case q.Type == dnsmessage.TypeA:
		s.resolved.Store(q.Name.String(), true)
		m.Answers = []dnsmessage.Resource{resource(q, netip.MustParseAddr("127.0.0.1"))}
	}
	response, _ := m.Pack()
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
}
