package transport

import (
	"errors"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// checkVersions returns the reason why this node exchanges nothing with another one, or nil. Either of the
// two may be the older one.
func checkVersions(self clusterversion.State, node shard.NodeID, other clusterversion.State) *RefusedError {
	var tooOld *clusterversion.TooOldError
	switch err := self.CheckPeer(other); {
	case errors.As(err, &tooOld):
		return refuse(TooOld, "node %d: %v", node, err)
	case err != nil:
		return refuse(OldStore, "node %d: %v", node, err)
	}
	if err := other.CheckPeer(self); err != nil {
		return refuse(NotReady, "the cluster version of node %d is ahead: %v", node, err)
	}
	return nil
}
