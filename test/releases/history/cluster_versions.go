package history

import "github.com/kiloraft/kiloraft/internal/clusterversion"

// EarlierVersion is a cluster version before the newest one.
type EarlierVersion struct {
	Version clusterversion.Version
	// Commit is the last commit before the work on the next cluster version.
	Commit string
}

// EarlierVersions lists all cluster versions but the newest, the oldest first. The tests of upgrades run the
// binary of each. The commit that adds a cluster version adds an entry here.
var EarlierVersions = []EarlierVersion{
	{clusterversion.V1, Release6e50a5b},
	{clusterversion.V2, "c974d6a"},
	{clusterversion.V3, "525e59b"},
	{clusterversion.V4, "4e1633e"},
	{clusterversion.V5, "a7140b4"},
	{clusterversion.V6, "bba7206"},
	{clusterversion.V7, Release51d00b4b},
	{clusterversion.V8, Release34310602},
	{clusterversion.V9, ReleaseB03afe5c},
	{clusterversion.V10, Release21d891a9},
	{clusterversion.V11, Release67effad8},
	{clusterversion.V12, Release22996a1b},
	{clusterversion.V13, Release6104a0b4},
	{clusterversion.V14, Release85b0b914},
	{clusterversion.V15, Release866d0670},
}
