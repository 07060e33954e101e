package lint

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// Adapters are the files in and below package node that may use goroutines, the network or the real
// clock, with the reason. Each implements an interface that the simulation implements too.
// They are exempt from Steps and MapOrder.
var Adapters = map[string]string{
	"etcd/member/config.go":                         "parses URLs and addresses, and opens none",
	"node/ask/wait.go":                              "the form of a question for code that may block",
	"network/retry/wait.go":                         "the pauses of code that may block; steps are denied its functions",
	"raftgroup/transport/grpc_snapshot.go":          "the snapshots of the TCP transport",
	"raftgroup/transport/tcp.go":                    "the TCP transport",
	"raftgroup/transport/tcp_accept.go":             "the TCP transport",
	"raftgroup/transport/tcp_conn.go":               "the TCP transport",
	"raftgroup/transport/tcp_copies.go":             "the TCP transport",
	"raftgroup/transport/tcp_insecure.go":           "the TCP transport",
	"raftgroup/transport/tcp_peer.go":               "the TCP transport",
	"raftgroup/transport/tcp_refuse.go":             "the TCP transport",
	"router/grpc.go":                                "the gRPC client connection",
	"storage/internal/disk/compaction_scheduler.go": "looks again whether Pebble allows more compactions",
	"storage/internal/disk/compaction_pacer.go":     "lets the goroutine of a compaction rest",
	"storage/internal/disk/yield_linux.go":          "offers the core of a compaction to other threads",
	"storage/compaction_space.go":                   "lets Pebble's compactions wait for disk space",
	"storage/blob_upkeep.go":                        "follows the age of Pebble's blob files; a simulated engine ignores it",
	"storage/close.go":                              "waits for Pebble to flush",
	"storage/internal/disk/disk_stall.go":           "times operations of the disk that hang",
	"storage/internal/disk/allocated_unix.go":       "asks how many blocks the ballast has",
	"storage/internal/disk/descriptors.go":          "waits for file descriptors",
	"storage/internal/disk/directory.go":            "recognizes a lack of inodes by the system's error",
	"storage/internal/disk/links.go":                "translates the system's error for a hard link",
	"storage/internal/disk/linger.go":               "delays deletions; a simulated engine does not",
	"storage/internal/disk/private.go":              "sets the modes of real files; a simulated engine has none",
	"storage/internal/disk/copy_point.go":           "spaces copy points; a simulated engine has none",
	"storage/internal/disk/wal_reuse.go":            "delays the reuse of WALs; a simulated engine does not",
	"storage/encryption/random.go":                  "draws salts; a simulated key counts them instead",
	"storage/footprint.go":                          "resizes memtables beside the steps; a simulated engine does not",
	"storage/missing_files.go":                      "waits for a renamed directory; a simulated engine does not",
	"storage/sync_wait.go":                          "waits for Pebble to sync the WAL",
}

// forbiddenFunctions are the functions that a step must not use, with the alternative. Names are
// those of go/types.
var forbiddenFunctions = map[string]string{
	"time.Now":                  "use env.Env.Now",
	"time.Since":                "use env.Env.Now",
	"time.Until":                "use env.Env.Now",
	"time.Sleep":                "use env.Env.AfterFunc",
	"time.After":                "use env.Env.AfterFunc",
	"time.AfterFunc":            "use env.Env.AfterFunc",
	"time.NewTimer":             "use env.Env.AfterFunc",
	"time.NewTicker":            "use env.Env.AfterFunc",
	"time.Tick":                 "use env.Env.AfterFunc",
	"context.WithTimeout":       "use env.Env.AfterFunc",
	"context.WithTimeoutCause":  "use env.Env.AfterFunc",
	"context.WithDeadline":      "use env.Env.AfterFunc",
	"context.WithDeadlineCause": "use env.Env.AfterFunc",
	"context.AfterFunc":         "it starts a goroutine; submit a step instead",
	"(*sync.WaitGroup).Go":      "it starts a goroutine; submit a step instead",
	"runtime.Gosched":           "a step does not wait for other goroutines",

	"github.com/kiloraft/kiloraft/node/ask.Wait":       "use ask.All",
	"github.com/kiloraft/kiloraft/network/retry.Do":    "use env.Env.AfterFunc",
	"github.com/kiloraft/kiloraft/network/retry.Sleep": "use env.Env.AfterFunc",
}

// forbiddenImports are packages that a step does not import, with the
// alternative. Each stands for all packages below it.
var forbiddenImports = map[string]string{
	"math/rand":   "use env.Env.Uint64",
	"crypto/rand": "use env.Env.Uint64; packages server and cmd create secrets",
	"net":         "reach the network through an interface",
	"os":          "reach files through vfs.FS",
	"syscall":     "reach the system through internal/env and vfs.FS",
	"io/ioutil":   "reach files through vfs.FS",
}

// Steps checks that package node and all that it imports consist of steps, so that they run in the simulation:
// they have no go statement and no select that waits, and use no real clock, timer, randomness, network or
// file. Tests and Adapters are exempt.
func Steps(m *Module) []Finding {
	var found []Finding
	m.eachStepFile(func(p *Package, f *File) {
		if _, exempt := Adapters[f.Path]; !exempt {
			found = append(found, m.steps(p, f)...)
		}
	})
	return found
}

// StaleAdapters finds entries of Adapters that are not needed any more.
func StaleAdapters(m *Module) []Finding {
	needed := map[string]bool{}
	m.eachStepFile(func(p *Package, f *File) {
		needed[f.Path] = len(m.steps(p, f)) > 0
	})
	var found []Finding
	for path := range Adapters {
		if !needed[path] {
			found = append(found, Finding{Path: path, Rule: "steps", Text: "this file needs no exemption; remove it from Adapters"})
		}
	}
	return found
}

// stepRoots are the packages from which the simulation assembles a cluster.
var stepRoots = []string{"node", "node/offline", "raftgroup/transport/transporttest"}

// eachStepFile visits the production files of stepRoots, and of all packages that these import other than through Adapters.
func (m *Module) eachStepFile(visit func(*Package, *File)) {
	reached := slices.Clone(stepRoots)
	for i := 0; i < len(reached); i++ {
		at := slices.IndexFunc(m.Packages, func(p *Package) bool { return p.Path == reached[i] })
		if at < 0 {
			continue
		}
		p := m.Packages[at]
		for _, f := range p.Files {
			if f.Test || f.Generated {
				continue
			}
			visit(p, f)
			for _, spec := range f.Imports() {
				own, inside := strings.CutPrefix(importPath(spec), ModulePath+"/")
				if inside && Adapters[f.Path] == "" && !slices.Contains(reached, own) {
					reached = append(reached, own)
				}
			}
		}
	}
}

func (m *Module) steps(p *Package, f *File) []Finding {
	var found []Finding
	report := func(n ast.Node, format string, args ...any) {
		found = append(found, m.finding(f, n, "steps", format, args...))
	}
	for _, spec := range f.Imports() {
		path := importPath(spec)
		for tree, instead := range forbiddenImports {
			if path == tree || strings.HasPrefix(path, tree+"/") {
				report(spec, "a step does not import %s: %s", path, instead)
			}
		}
	}
	ast.Inspect(f.Syntax, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			report(n, "a step starts no goroutine: submit a step to a queue")
		case *ast.SelectStmt:
			if !isPoll(n) {
				report(n, "a step does not wait in a select: report by a callback")
			}
		case *ast.Ident:
			if name := functionName(p.Info, n); name != "" {
				if instead, ok := forbiddenFunctions[name]; ok {
					report(n, "a step does not use %s: %s", name, instead)
				}
			}
		}
		return true
	})
	slices.SortStableFunc(found, func(a, b Finding) int { return a.Line - b.Line })
	return found
}

// isPoll reports whether a select has one case and a default. It then neither waits nor chooses at random.
func isPoll(s *ast.SelectStmt) bool {
	isDefault := func(clause ast.Stmt) bool { return clause.(*ast.CommClause).Comm == nil }
	return len(s.Body.List) == 2 && slices.ContainsFunc(s.Body.List, isDefault)
}

// functionName returns the full name of the function or method that an identifier refers to, or
// "". It does not depend on the name under which the file imports the package.
func functionName(info *types.Info, id *ast.Ident) string {
	if f, ok := info.Uses[id].(*types.Func); ok {
		return f.FullName()
	}
	return ""
}
