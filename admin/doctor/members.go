package doctor

import pb "github.com/kiloraft/kiloraft/api/kiloraftpb"

// These rules judge the flags of `kiloraft etcd`.

// checkLoneFounder is a note, because kubeadm gives these flags to the first machine of every cluster.
func checkLoneFounder(s *clusterState, n *pb.NodeInfo) *Finding {
	if n.GetGauges()["member_founds_if_wiped"] == 0 || s.now.GetNodes() < 2 {
		return nil
	}
	return &Finding{Severity: Note,
		Todo: "set --initial-cluster-state existing, and list all members in --initial-cluster",
		What: "its flags list only itself: " +
			"it would bootstrap a second cluster if it lost its disk while its peers were unreachable"}
}

func checkSharedAuthority(_ *clusterState, n *pb.NodeInfo) *Finding {
	if n.GetGauges()["member_shares_authority"] == 0 || n.GetGauges()["auth_enabled"] == 0 {
		return nil
	}
	return &Finding{Severity: Warning,
		What: "members and clients share a CA: a client whose certificate allows serverAuth could impersonate " +
			"a member over the peer protocol and bypass authentication",
		Todo: "set --peer-cert-allowed-cn or --peer-cert-allowed-hostname, or use a separate CA for members"}
}
