package history

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// This test needs no git history, so `make test` runs it.
func TestEveryEarlierVersionHasACommit(t *testing.T) {
	var want, listed []clusterversion.Version
	for _, e := range clusterversion.All[:len(clusterversion.All)-1] {
		want = append(want, e.Version)
	}
	for _, e := range EarlierVersions {
		if e.Commit != "" {
			listed = append(listed, e.Version)
		}
	}
	if !slices.Equal(listed, want) {
		t.Errorf("EarlierVersions has commits for the cluster versions %v, want %v: list the last commit of each version but the newest", listed, want)
	}
}
