package lint

import (
	"slices"
	"strings"
)

// Imports checks that packages import only lower floors, and the rules for Raft's types, Pebble and test support in
// checkImport. Tests may import any floor.
func Imports(m *Module) []Finding {
	var found []Finding
	for _, p := range m.Packages {
		if floorOf(p.Path) < 0 && !slices.Contains(besideFloors, folderOf(p.Path)) {
			found = append(found, Finding{Path: p.Path, Rule: "imports",
				Text: "this package is on no floor; move it into the top-level folder whose job it serves"})
			continue
		}
		for _, f := range p.Files {
			for _, spec := range f.Imports() {
				if text := checkImport(p.Path, f, importPath(spec)); text != "" {
					found = append(found, m.finding(f, spec, "imports", "%s", text))
				}
			}
		}
	}
	return found
}

// checkImport returns what is wrong with one import, or "".
func checkImport(importer string, f *File, path string) string {
	folder := folderOf(importer)
	if strings.HasPrefix(path, "go.etcd.io/raft/v3/raftpb") && folder != "raftgroup" && folder != "storage" {
		return "raftpb stays inside raftgroup and storage, so that a later raft is a small change"
	}
	if f.Test {
		return ""
	}
	own, inside := strings.CutPrefix(path, ModulePath+"/")
	switch {
	case path == "testing" || strings.HasPrefix(path, "testing/"):
		if !isTestSupport(importer) {
			return "production code does not import " + path
		}
	case inside:
		return checkOwnImport(importer, own)
	case (importer == "shard" || importer == "internal/env") && !isStandardLibrary(path):
		return importer + " imports the standard library only, not " + path
	}
	return ""
}

// checkOwnImport is checkImport for a package of this module.
func checkOwnImport(importer, imported string) string {
	source, target := folderOf(importer), folderOf(imported)
	switch {
	case importer == "docs/examples/multiraft" && floorOf(imported) >= 0 && floorOf(imported) <= floorOf("raftgroup"):
		return "" // it teaches the core, and says that these packages are not stable
	case source == "docs" && imported != "client" && imported != "server/embedded":
		return "the examples import only client and server/embedded, which are the packages that users may rely on"
	case floorOf(importer) < 0, isTestSupport(importer) && target == "test":
		return ""
	case isTestSupport(imported) && !isTestSupport(importer):
		return imported + " is test support; production code does not import it"
	case source == target:
		return ""
	case floorOf(imported) < 0 || floorOf(imported) >= floorOf(importer):
		return source + " imports only lower floors, and " + target + " is not on one"
	case (source == "client" || source == "router") && (target == "raftgroup" || target == "storage"):
		return source + " imports nothing of " + target + ", so that applications link neither Raft nor Pebble"
	}
	return ""
}

// isTestSupport reports whether a package is for tests only: its name ends in "test".
func isTestSupport(pkg string) bool { return strings.HasSuffix(pkg, "test") }

// isStandardLibrary reports whether a package is part of Go: its first path element has no dot.
func isStandardLibrary(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	return !strings.Contains(first, ".")
}
