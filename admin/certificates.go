package admin

import (
	"context"
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/node"
)

// Certificates returns the certificates that the nodes show, trust and are called with, and those that are revoked.
func (s *Service) Certificates(ctx context.Context, _ *pb.CertificatesRequest) (*pb.CertificatesResponse, error) {
	if err := s.cfg.Node.ClusterVersions().Require(clusterversion.V16); err != nil {
		return nil, invalidf("the list of certificates", "%v", err)
	}
	view, err := awaitFor(ctx, catalogTimeout, s.cfg.Node.Policy().Read)
	r := &pb.CertificatesResponse{Confirmed: err == nil}
	if err != nil {
		view, _ = s.cfg.Node.Policy().View()
	}
	for _, e := range view.Policy().Revocations {
		r.Revocations = append(r.Revocations, &pb.Revocation{Name: e.Name, Serial: e.Serial, Issuer: e.Issuer,
			UnixNanos: e.UnixNanos, Exempt: e.Exempt})
	}
	r.PolicyRevision = view.Policy().Revision
	r.Nodes, err = s.nodeCertificates(ctx)
	return r, err
}

// nodeCertificates returns all nodes in order of ID. Those that do not answer are not Live.
func (s *Service) nodeCertificates(ctx context.Context) (nodes []*pb.NodeCertificates, _ error) {
	v, err := s.view(ctx, node.ReportQuery{Certificates: true})
	if err != nil {
		return nil, err
	}
	for _, info := range v.nodeInfos() {
		n := v.reports[info.Id].GetCertificates()
		if n == nil {
			n = &pb.NodeCertificates{}
		}
		n.Id, n.Address = info.Id, info.Address
		nodes = append(nodes, n)
	}
	if v.roster != nil {
		omitMembers(nodes)
	}
	return nodes, nil
}

// omitMembers removes the members of `kiloraft etcd` from the clients of the peer ports. Their certificates have no
// role, and their connections may be older than a renewal, so only the name tells.
func omitMembers(nodes []*pb.NodeCertificates) {
	var peerPorts []*pb.PortCertificates
	names := map[string]bool{}
	for _, n := range nodes {
		for _, port := range n.Ports {
			if port.EtcdPort {
				continue
			}
			peerPorts = append(peerPorts, port)
			for _, c := range port.Own {
				names[c.Name] = true
			}
		}
	}
	for _, port := range peerPorts {
		port.Clients = slices.DeleteFunc(port.Clients, func(c *pb.ConnectedCertificate) bool {
			return names[c.Certificate.GetName()]
		})
	}
}
