package process

import (
	"slices"
	"time"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

// certStatus is the output of `cert status` as JSON. CAs are named by their SHA-256 fingerprints.
type certStatus struct {
	Nodes       []certNodeRecord   `json:"nodes"`
	Authorities []*authorityRecord `json:"cas"`
	Revoked     []revokedRecord    `json:"revoked"`
	Confirmed   bool               `json:"confirmed"` // the meta shard has confirmed Revoked
}

type certNodeRecord struct {
	ID      uint64           `json:"id"`
	Address string           `json:"address"`
	Live    bool             `json:"live"`
	Behind  bool             `json:"behind"` // it lacks a change of users, roles or revocations
	Ports   []certPortRecord `json:"ports"`
}

type certPortRecord struct {
	Port               string              `json:"port"` // cluster or etcd
	Certificates       []certificateRecord `json:"certificates"`
	Trusts             []string            `json:"trusts"`
	Clients            []certClientRecord  `json:"clients"`
	OmittedConnections uint32              `json:"omitted_connections"` // of clients beyond the limit of a report
}

type certificateRecord struct {
	Name       string    `json:"name"`
	Role       string    `json:"role"`
	Serial     string    `json:"serial"`
	Issuer     string    `json:"issuer"`
	Issued     time.Time `json:"issued"`
	ValidUntil time.Time `json:"valid_until"`
	CA         string    `json:"ca"` // empty if the port does not trust it
}

type certClientRecord struct {
	certificateRecord
	Connections uint32 `json:"connections"`
	Address     string `json:"address"` // of one of them
}

// authorityRecord sums up the use of one CA on one kind of port.
type authorityRecord struct {
	Fingerprint       string    `json:"fingerprint"`
	Name              string    `json:"name"`
	Port              string    `json:"port"`
	ValidUntil        time.Time `json:"valid_until"`
	TrustedBy         []uint64  `json:"trusted_by"`
	SignsNodes        []uint64  `json:"signs_nodes"`
	ClientConnections uint32    `json:"client_connections"`
}

type revokedRecord struct {
	Name   string    `json:"name"`
	Serial string    `json:"serial"` // empty: all certificates of the name that were issued until Since
	Issuer string    `json:"issuer"`
	Since  time.Time `json:"since"`
	Exempt bool      `json:"exempt"` // the certificate is accepted although its name is revoked
}

func newCertStatus(m *pb.CertificatesResponse) *certStatus {
	r := &certStatus{Nodes: []certNodeRecord{}, Authorities: []*authorityRecord{}, Revoked: []revokedRecord{},
		Confirmed: m.Confirmed}
	for _, n := range m.Nodes {
		node := certNodeRecord{ID: n.Id, Address: n.Address, Live: n.Live, Ports: []certPortRecord{},
			Behind: n.Live && n.PolicyRevision < m.PolicyRevision}
		for _, p := range n.Ports {
			node.Ports = append(node.Ports, r.addPort(n.Id, p))
		}
		r.Nodes = append(r.Nodes, node)
	}
	for _, e := range m.Revocations {
		r.Revoked = append(r.Revoked, revokedRecord{e.Name, e.Serial, e.Issuer, time.Unix(0, e.UnixNanos).UTC(), e.Exempt})
	}
	return r
}

// addPort adds a node's port to the totals of the CAs, and returns its record.
func (r *certStatus) addPort(node uint64, m *pb.PortCertificates) certPortRecord {
	p := certPortRecord{Port: "cluster", Trusts: []string{}, Clients: []certClientRecord{}}
	if m.EtcdPort {
		p.Port = "etcd"
	}
	connections, signs := map[string]uint32{}, map[string]bool{}
	for _, c := range m.Own {
		p.Certificates, signs[c.Authority] = append(p.Certificates, certificateOf(c)), true
	}
	for _, c := range m.Clients {
		p.Clients = append(p.Clients, certClientRecord{certificateOf(c.Certificate), c.Connections, c.Address})
		connections[c.Certificate.GetAuthority()] += c.Connections
	}
	for fingerprint, omitted := range m.OmittedConnections {
		connections[fingerprint] += omitted
		p.OmittedConnections += omitted
	}
	for _, c := range m.Authorities {
		if slices.Contains(p.Trusts, c.Authority) { // it was appended to ca.crt twice
			continue
		}
		p.Trusts = append(p.Trusts, c.Authority)
		a := r.authority(certificateOf(c), p.Port)
		a.TrustedBy, a.ClientConnections = append(a.TrustedBy, node), a.ClientConnections+connections[c.Authority]
		if signs[c.Authority] {
			a.SignsNodes = append(a.SignsNodes, node)
		}
	}
	return p
}

// authority returns the totals of a CA, which it adds if they are missing.
func (r *certStatus) authority(c certificateRecord, port string) *authorityRecord {
	for _, a := range r.Authorities {
		if a.Fingerprint == c.CA && a.Port == port {
			return a
		}
	}
	a := &authorityRecord{Fingerprint: c.CA, Name: c.Name, Port: port, ValidUntil: c.ValidUntil, SignsNodes: []uint64{}}
	r.Authorities = append(r.Authorities, a)
	return a
}

func certificateOf(c *pb.Certificate) certificateRecord {
	return certificateRecord{Name: c.GetName(), Role: c.GetRole(), Serial: c.GetSerial(), Issuer: c.GetIssuer(),
		Issued: time.Unix(0, c.GetIssuedUnixNanos()).UTC(), ValidUntil: time.Unix(c.GetExpiryUnix(), 0).UTC(),
		CA: c.GetAuthority()}
}
