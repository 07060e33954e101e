package lint

import (
	"slices"
	"strings"
)

// floors orders the top-level folders of the product, from the ground up. A package imports only packages of its own
// folder and of folders on lower floors. ARCHITECTURE.md has the job of each folder.
var floors = [][]string{
	{"internal"},
	{"shard"},
	{"storage", "access", "etcd"},
	{"api"},
	{"network"},
	{"raftgroup"},
	{"router"},
	{"client", "meta"},
	{"placement"},
	{"replica", "migrate", "bench"},
	{"node", "backup"},
	{"rpc"},
	{"etcdapi", "admin"},
	{"server", "standby"},
	{"cmd"},
}

// besideFloors are the top-level folders that are no part of the product, which never imports them.
var besideFloors = []string{"test", "tools", "docs"}

// folderOf returns the top-level folder of a package.
func folderOf(pkg string) string {
	folder, _, _ := strings.Cut(pkg, "/")
	return folder
}

// floorOf returns the index of a package's floor, or -1 if it is on none.
func floorOf(pkg string) int {
	return slices.IndexFunc(floors, func(floor []string) bool { return slices.Contains(floor, folderOf(pkg)) })
}
