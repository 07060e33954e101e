package doctor

import (
	"slices"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/words"
)

// These rules find what undoes the encryption of stores. A cluster without any has no finding: its volumes may be
// encrypted.

func (s *clusterState) hasEncryptedStore() bool {
	return slices.ContainsFunc(s.now.GetNodeInfos(), func(n *pb.NodeInfo) bool { return n.GetStoreKey() != "" })
}

func checkPlainStores(s *clusterState) *Finding {
	var plain []uint64
	for _, n := range s.now.GetNodeInfos() {
		if n.GetLive() && n.GetStoreKey() == "" {
			plain = append(plain, n.GetId())
		}
	}
	if len(plain) == 0 || !s.hasEncryptedStore() {
		return nil
	}
	return &Finding{Severity: Warning,
		What: "some stores are encrypted, but not on " + words.IDs("node", plain) + ", where any shard may be placed",
		Todo: "restart each such node with --store-key-file, one at a time"}
}

func checkUnprotectedFiles(_ *clusterState, n *pb.NodeInfo) *Finding {
	if len(n.GetUnprotectedFiles()) == 0 {
		return nil
	}
	return &Finding{Severity: Warning,
		What: "its store is encrypted, but the key does not protect the earlier data in " +
			words.Join(n.GetUnprotectedFiles(), "and"),
		Todo: "delete these files once you no longer need to roll back"}
}

// checkPlainBackup is a note, because the location may encrypt the backup.
func checkPlainBackup(s *clusterState) []Finding {
	if !s.now.GetBackup().GetBackup().GetUnencrypted() || !s.hasEncryptedStore() {
		return nil
	}
	return []Finding{{Severity: Note, About: "backup",
		What: "stores are encrypted, but the backup has no key; anyone who can read its location can read all values",
		Todo: "run `kiloraft backup stop`, and then `kiloraft backup run` with --key-file and a new --to"}}
}
