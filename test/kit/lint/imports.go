package lint

import (
	"slices"
	"strconv"
	"strings"
)

// Imports checks that packages import only earlier layers, that shard and internal/env import
// only the standard library, that raft's protobuf types stay in the packages of the log, and
// that production code does not import testing. Tests may import later layers.
func Imports(m *Module) []Finding {
	var found []Finding
	for _, p := range m.Packages {
		owner := ownerOf(p.Path)
		if owner == "" {
			found = append(found, Finding{Path: p.Path, Rule: "imports", Text: "this package has no layer; add it to test/kit/lint/layers.go"})
			continue
		}
		for _, f := range p.Files {
			for _, spec := range f.Imports() {
				path, err := strconv.Unquote(spec.Path.Value)
				if err != nil {
					panic(err) // the parser has accepted it
				}
				if text := checkImport(p, owner, f, path); text != "" {
					found = append(found, m.finding(f, spec, "imports", "%s", text))
				}
			}
		}
	}
	return found
}

// checkImport returns what is wrong with one import, or "".
func checkImport(p *Package, owner string, f *File, path string) string {
	if strings.HasPrefix(path, "go.etcd.io/raft/v3/raftpb") && !mayImportRaftpb(owner) {
		return "raftpb stays inside raftgroup and storage, so that a later raft is a small change"
	}
	if f.Test {
		return ""
	}
	own, inside := strings.CutPrefix(path, ModulePath+"/")
	switch {
	case path == "testing" || strings.HasPrefix(path, "testing/"):
		if !isTestSupport(p.Path) {
			return "production code does not import " + path
		}
	case inside:
		return checkLayers(p.Path, owner, f.Path, own)
	case (owner == "shard" || owner == "internal/env") && !isStandardLibrary(path):
		return owner + " imports the standard library only, not " + path
	}
	return ""
}

func checkLayers(importer, owner, file, imported string) string {
	target := ownerOf(imported)
	switch {
	case target == "":
		return imported + " has no layer; add it to test/kit/lint/layers.go"
	case isTestSupport(imported) && !isTestSupport(importer) && importer != "test/sim":
		return imported + " is test support; production code does not import it"
	case target == owner:
		return ""
	}
	if rule, ok := exceptions[target]; ok {
		if !slices.Contains(rule.importers, owner) || !mayUseRealWorld(file, owner) {
			return target + " is not for " + file
		}
		return ""
	}
	if rule, ok := exceptions[owner]; ok {
		if !slices.Contains(rule.imports, target) {
			return owner + " does not import " + target
		}
		return ""
	}
	if layerOf(target) >= layerOf(owner) {
		return owner + " imports only earlier layers, and " + target + " is not in one"
	}
	return ""
}

// mayImportRaftpb reports whether a package handles raft's log or messages.
func mayImportRaftpb(owner string) bool {
	return owner == "raftgroup" || owner == "raftgroup/transport" || owner == "storage"
}

// isTestSupport reports whether a package is for tests only: its name ends in "test".
func isTestSupport(pkg string) bool { return strings.HasSuffix(pkg, "test") }

// isStandardLibrary reports whether a package is part of Go: its first path element has no dot.
func isStandardLibrary(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	return !strings.Contains(first, ".")
}
