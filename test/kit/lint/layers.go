package lint

import (
	"slices"
	"strings"
)

// layers orders the packages of the module. A package imports only packages of earlier
// layers. A folder that is not listed belongs to the listed folder with the longest
// matching prefix.
var layers = [][]string{
	{"internal/words", "shard/listing", "client/keyhistory"},
	{"internal/codec", "internal/clusterversion", "internal/input", "internal/env/memory"},
	{"shard/role", "internal/loglevel", "shard/policyseq", "network/linkprobe", "storage/entrycompression"},
	{"shard", "internal/env", "access/auth", "etcd/autocompact"},
	{"network/retry", "shard/ordered", "router/ownwrites", "placement/successor", "shard/quarantine", "shard/clusterid", "shard/sharedlease", "raftgroup/rollcall", "client/leaserevision"},
	{"access/limits", "network/links", "access/refusals", "access/overload", "node/incident", "placement/crossing"},
	{"storage/internal/disk", "storage/internal/journal", "storage/internal/sizing", "access/ratelimit"},
	{"storage", "placement", "api", "access/quota", "replica/usage"},
	{"raftgroup", "router", "api/describe", "api/describe/upgrade", "api/describe/backupstatus", "api/describe/limitstatus"},
	{"replica/localvalues"},
	{"raftgroup/transport", "replica/machine", "replica/splitkey", "replica/internal/keycount", "replica/internal/feed"},
	{"replica/internal/maintenance", "replica/traffic", "api/standbypb", "client/leasedkey", "placement/exposure"},
	{"replica", "placement/catalog"},
	{"replica/revision", "replica/lessor"},
	{"placement/driver", "node/standbykeeper"},
	{"node", "server/internal/await", "server/tracing", "server/internal/profiles", "server/internal/audit", "client", "backup/location"},
	{"server/internal/authn", "server/internal/calls", "server/internal/rejoin", "migrate/bulkload", "backup/repository", "server/etcdapi/concurrencypb"},
	{"server/internal/rpc", "server/internal/history"},
	{"server/etcdapi", "server/doctor", "server/recovery", "server/internal/admin", "server/internal/httpport", "server/internal/listener", "backup", "migrate/etcdimport", "backup/restore", "storage/format1"},
	{"server/internal/gateway", "migrate/takeover", "server/force", "standby"},
	{"server/internal/console"},
	{"server", "test/sim", "bench"},
	{"test/kit/clustertest", "server/embedded"},
	{"cmd"},
}

// exceptions are packages outside the layers: what each may import, and who may import it.
var exceptions = map[string]struct{ imports, importers []string }{
	// The real clock and real goroutines. The simulation replaces them.
	"internal/env/prod": {imports: []string{"internal/env"}, importers: []string{"server", "client", "server/force"}},
	// Certificates need files, sockets and the wall clock.
	"network/certs": {imports: []string{"shard", "internal/input", "network/dnscache"}, importers: []string{"router", "server", "server/internal/audit", "server/internal/authn", "server/internal/rpc", "server/internal/listener", "server/internal/httpport", "client", "backup/location", "cmd", "test/chaos", "test/elastic", "test/compare"}},
	// Connections need sockets and DNS.
	"network/dialer": {imports: []string{"api", "network/dnscache", "network/retry"},
		importers: []string{"router", "server", "server/internal/listener", "client", "cmd"}},
	"network/dnscache":       {importers: []string{"network/certs", "network/dialer", "router", "server"}},
	"server/internal/socket": {importers: []string{"server", "server/internal/listener"}},
	// A login blocks, and reads the wall clock.
	"client/login":     {imports: []string{"shard", "router"}, importers: []string{"client", "cmd", "test/kit/clustertest"}},
	"node/incarnation": {importers: []string{"node", "server/doctor"}},
	// A question to all nodes has a form for steps, and one that starts goroutines.
	"node/ask": {imports: []string{"api", "shard"},
		importers: []string{"node", "server/internal/admin", "server/internal/history"}},
	// The limits of a container are in real files.
	"internal/env/cgroup": {importers: []string{"server", "cmd"}},
	// Addresses need package net.
	"internal/input/address": {imports: []string{"internal/input"}, importers: []string{"client", "server", "cmd"}},
	// URLs need package net.
	"etcd/member": {imports: []string{"shard", "etcd/autocompact"}, importers: []string{"server", "server/internal/authn", "server/internal/rejoin", "node", "server/etcdapi", "server/internal/admin", "cmd", "test/sim", "test/kit/clustertest", "migrate/takeover", "server/force"}},
	// The data directory of etcd consists of real files.
	"etcd/datadir": {importers: []string{"server", "server/internal/rejoin", "cmd", "migrate/takeover", "server/force"}},
	// Snapshots of etcd need real files.
	"internal/spool":      {importers: []string{"cmd", "backup/restore", "etcd/etcdsnapshot", "migrate/etcdimport"}},
	"etcd/etcdsnapshot":   {imports: []string{"internal/spool"}, importers: []string{"server/etcdapi", "server/doctor", "server/recovery", "server/internal/admin", "migrate/etcdimport", "migrate/takeover"}},
	"test/kit/lint":       {},
	"test/kit/crashtest":  {},
	"test/kit/tracetest":  {},
	"test/kit/cputest":    {},
	"test/kit/porttest":   {imports: []string{"internal/env/child"}, importers: []string{"test/releases", "test/kit/clustertest"}},
	"test/kit/dnstest":    {},
	"test/kit/goldentest": {imports: []string{"internal/clusterversion"}},
	// Planted bugs are edits that an overlay applies. The product's source has none.
	"test/kit/planted": {importers: []string{"test/sim"}},
	// The examples use only what other modules can import.
	"docs/examples": {imports: []string{"client", "server/embedded"}},
	// Programs that start nodes as their children.
	"internal/env/child":         {importers: []string{"cmd", "test/kit/porttest", "test/internal/subprocess", "test/standin", "test/compare", "test/internal/localcluster"}},
	"test/internal/subprocess":   {imports: []string{"internal/env/child"}, importers: []string{"test/internal/localcluster", "test/chaos", "test/elastic", "test/compare", "test/releases", "test/standin"}},
	"test/internal/localcluster": {imports: []string{"shard"}, importers: []string{"test/chaos", "test/elastic", "test/compare", "test/releases"}},
	// Faults between real processes, and the calls that show who serves meanwhile.
	"test/internal/proxy": {importers: []string{"test/chaos", "test/compare"}},
	"test/internal/probe": {importers: []string{"test/chaos", "test/compare"}},
	// Programs and tests that use a cluster of real processes.
	"test/standin": {imports: []string{"internal/env/child"}},
	"test/e2e":     {},
	"test/chaos":   {imports: []string{"api", "shard", "client", "test/sim", "test/releases", "bench", "network/certs", "internal/env/child", "internal/clusterversion", "internal/words"}},
	"test/elastic": {imports: []string{"api", "test/releases", "network/certs", "bench", "internal/env/child", "client", "shard", "internal/words"}},
	"test/compare": {imports: []string{"shard", "test/releases", "bench", "internal/env/child", "client", "internal/words"}},
	// Tests against earlier releases, which they build from the git history.
	"test/releases": {imports: []string{"test/kit/clustertest", "api", "shard", "replica/machine", "raftgroup", "storage", "client", "internal/env/child", "internal/clusterversion"}, importers: []string{"test/chaos", "test/elastic", "test/compare"}},
}

// mayUseRealWorld reports whether a file may import an exception: all may above the packages
// that consist of steps, and their adapters.
func mayUseRealWorld(path, owner string) bool {
	return !consistsOfSteps(owner) || Adapters[path] != ""
}

// ownerOf returns the listed package that pkg belongs to, or "".
func ownerOf(pkg string) string {
	owner := ""
	consider := func(listed string) {
		if (pkg == listed || strings.HasPrefix(pkg, listed+"/")) && len(listed) > len(owner) {
			owner = listed
		}
	}
	for _, layer := range layers {
		for _, listed := range layer {
			consider(listed)
		}
	}
	for listed := range exceptions {
		consider(listed)
	}
	return owner
}

// layerOf returns the index of a listed package's layer, or -1 for an exception.
func layerOf(owner string) int {
	return slices.IndexFunc(layers, func(layer []string) bool { return slices.Contains(layer, owner) })
}

// consistsOfSteps reports whether a package is below node, so that its code must run in
// the simulation.
func consistsOfSteps(owner string) bool {
	layer := layerOf(owner)
	return layer >= 0 && layer < layerOf("node")
}
