package doctor

import pb "github.com/kiloraft/kiloraft/api/kiloraftpb"

// These rules judge the flags of `kiloraft etcd`.

// checkLoneFounder is a note, because kubeadm gives these flags to the first machine of every cluster.
func checkLoneFounder(s *clusterState, n *pb.NodeInfo) *Finding {
	if n.GetGauges()["member_founds_if_wiped"] == 0 || s.now.GetNodes() < 2 {
		return nil
	}
	return &Finding{Severity: Note, Todo: "give it --initial-cluster-state existing, and all members in --initial-cluster",
		What: "its flags list only itself: it founds a second cluster if it loses its disk while the others are out of reach"}
}

func checkSharedAuthority(_ *clusterState, n *pb.NodeInfo) *Finding {
	if n.GetGauges()["member_shares_authority"] == 0 || n.GetGauges()["auth_enabled"] == 0 {
		return nil
	}
	return &Finding{Severity: Warning,
		What: "members and clients have the same authority: a client whose certificate allows serverAuth may pass " +
			"as a member if it speaks the members' protocol, and then needs no user",
		Todo: "name the members by --peer-cert-allowed-cn or --peer-cert-allowed-hostname, or give them their own authority"}
}
