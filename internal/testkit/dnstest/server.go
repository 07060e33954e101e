package dnstest

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/net/dns/dnsmessage"
)

// Domain is the suffix of the names that resolve to 127.0.0.1. No other name exists.
const Domain = ".outage.test"

// Server is a name server.
type Server struct {
	Down     atomic.Bool // lookups in Domain fail
	resolved sync.Map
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
	switch q := m.Questions[0]; {
	case !strings.HasSuffix(q.Name.String(), Domain+"."):
		m.RCode = dnsmessage.RCodeNameError
	case s.Down.Load():
		m.RCode = dnsmessage.RCodeServerFailure
	case q.Type == dnsmessage.TypeA:
		s.resolved.Store(q.Name.String(), true)
		m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}}}
	}
	response, _ := m.Pack()
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
}
