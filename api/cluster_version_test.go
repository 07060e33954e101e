package api

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

// The releases before 0.2.0 name no version.
func TestCheckNodeVersion(t *testing.T) {
	for newest := range clusterversion.Newest + 2 {
		err := CheckNodeVersion(&kiloraftpb.InfoResponse{NewestClusterVersion: uint32(newest)})
		if old := newest < clusterversion.OldestClient; errors.Is(err, shard.ErrDenied) != old || (err != nil) != old {
			t.Errorf("version %d: %v", newest, err)
		}
	}
}
