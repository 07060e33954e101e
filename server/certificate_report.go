package server

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"slices"

	"github.com/kiloraft/kiloraft/access/revocation"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/network/certs"
)

// reportedClientsMax bounds the certificates of one port's clients in a node's report. With 100 nodes, the answer to
// `cert status` then has about 40 MB at most.
const reportedClientsMax = 1000

// describeCertificates is node.Config.Certificates.
func (s *server) describeCertificates() (ports []*pb.PortCertificates) {
	for _, port := range s.certificates() {
		ports = append(ports, describePort(port.Inventory(), port.etcdPort))
	}
	return ports
}

func describePort(i certs.Inventory, etcdPort bool) *pb.PortCertificates {
	port := &pb.PortCertificates{EtcdPort: etcdPort}
	describe := func(c certs.Chain) *pb.Certificate {
		r := revocation.Of(c.Leaf)
		m := &pb.Certificate{Name: r.Name, Serial: r.Serial, Issuer: r.Issuer, IssuedUnixNanos: r.Issued.UnixNano(),
			ExpiryUnix: c.Leaf.NotAfter.Unix(), Authority: fingerprintOf(c.Authority)}
		if !etcdPort { // roles count for nothing there
			m.Role = string(certs.IdentityOf(c.Leaf).Role)
		}
		return m
	}
	for _, c := range i.Own {
		port.Own = append(port.Own, describe(c))
	}
	for _, c := range i.Authorities {
		port.Authorities = append(port.Authorities, describe(certs.Chain{Leaf: c, Authority: c}))
	}
	slices.SortFunc(i.Callers, func(a, b certs.Callers) int {
		return cmp.Or(a.Leaf.NotBefore.Compare(b.Leaf.NotBefore), a.Leaf.SerialNumber.Cmp(b.Leaf.SerialNumber))
	})
	reported := min(len(i.Callers), reportedClientsMax)
	for _, c := range i.Callers[:reported] {
		port.Clients = append(port.Clients, &pb.ConnectedCertificate{Certificate: describe(c.Chain),
			Connections: uint32(c.Connections), Address: c.Address.String()})
	}
	port.OmittedConnections = map[string]uint32{}
	for _, c := range i.Callers[reported:] {
		port.OmittedConnections[fingerprintOf(c.Authority)] += uint32(c.Connections)
	}
	return port
}

// fingerprintOf returns "" for nil.
func fingerprintOf(c *x509.Certificate) string {
	if c == nil {
		return ""
	}
	sum := sha256.Sum256(c.Raw)
	return hex.EncodeToString(sum[:])
}
