package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// etcdModule pins etcd's tools, so that the image has those with which Kiloraft is tested.
const etcdModule = "test/etcd"

// program is a binary with the licences of all that it links.
type program struct {
	name             string
	binary, licences []byte
	changelog        []byte // nil: it has none
}

// changelogPath is where Kiloraft's changelog lies below /usr, except in a .deb.
const changelogPath = "share/doc/kiloraft/CHANGELOG.md"

// documents returns what accompanies the binary, below /usr.
func (p program) documents() tree {
	documents := tree{"share/doc/" + p.name + "/copyright": regular(p.licences)}
	if p.changelog != nil {
		documents[changelogPath] = regular(p.changelog)
	}
	return documents
}

// runGo runs the go command for the platform, in the folder of a module.
func (p platform) runGo(module string, args ...string) (string, error) {
	cmd := exec.Command(cmp.Or(os.Getenv("GO"), "go"), args...)
	cmd.Dir = module
	cmd.Env = append(cmd.Environ(), "GOOS="+p.os, "GOARCH="+p.arch, "CGO_ENABLED=0")
	return output(cmd)
}

func readKiloraft(path string, p platform) (program, error) {
	binary, err := os.ReadFile(path)
	if err != nil {
		return program{}, err
	}
	changelog, err := os.ReadFile("CHANGELOG.md")
	if err != nil {
		return program{}, err
	}
	licences, err := licencesOf(p, ".", "./cmd/kiloraft")
	return program{"kiloraft", binary, licences, changelog}, err
}

// buildEtcdTool builds etcdctl or etcdutl.
func buildEtcdTool(name string, p platform) (program, error) {
	path, err := filepath.Abs(filepath.Join("bin/etcd-tools", p.arch, name))
	if err != nil {
		return program{}, err
	}
	pkg := "go.etcd.io/etcd/" + name + "/v3"
	_, err = p.runGo(etcdModule, "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", path, pkg)
	if err != nil {
		return program{}, err
	}
	binary, err := os.ReadFile(path)
	if err != nil {
		return program{}, err
	}
	licences, err := licencesOf(p, etcdModule, pkg)
	return program{name: name, binary: binary, licences: licences}, err
}

// listedPackage is a record of `go list`.
type listedPackage struct {
	ImportPath, Dir, Root string
	EmbedFiles            []string
	Module                *struct{ Path, Version, Dir string } // nil in the standard library
}

var licenceName = regexp.MustCompile(`(?i)^(licen[sc]e|copying|notice|patents)([-_]\w+)?(\.txt|\.md)?$`)

// licencesOf returns the licences and notices of a command and of all its packages. It fails if one has none.
func licencesOf(p platform, module, command string) ([]byte, error) {
	list, err := p.runGo(module, "list", "-deps", "-json=ImportPath,Dir,Root,EmbedFiles,Module", command)
	if err != nil {
		return nil, err
	}
	paths := map[string]string{}
	for records := json.NewDecoder(strings.NewReader(list)); records.More(); {
		var pkg listedPackage
		if err := records.Decode(&pkg); err != nil {
			return nil, err
		}
		found := pkg.licences()
		if len(found) == 0 && pkg.Module == nil {
			return nil, fmt.Errorf("%s lacks Go's LICENSE; copy it there, or build with Go's own distribution", pkg.Root)
		} else if len(found) == 0 {
			return nil, fmt.Errorf("%s has no licence in %s or above it, so it cannot be shipped", pkg.ImportPath, pkg.Dir)
		}
		maps.Copy(paths, found)
	}
	var all []byte
	for _, title := range slices.Sorted(maps.Keys(paths)) {
		text, err := os.ReadFile(paths[title])
		if err != nil {
			return nil, err
		}
		all = fmt.Appendf(all, "======== %s\n\n%s\n", title, text)
	}
	return all, nil
}

// licences returns the paths of a package's licences, by their titles. They are among its embedded files, in its
// folder, or above that within its module.
func (pkg listedPackage) licences() map[string]string {
	root, owner := pkg.Root, "Go"
	if m := pkg.Module; m != nil {
		root, owner = m.Dir, strings.TrimSpace(m.Path+" "+m.Version)
	}
	found := map[string]string{}
	add := func(path string) {
		if licenceName.MatchString(filepath.Base(path)) {
			found[owner+": "+filepath.ToSlash(path[len(root)+1:])] = path
		}
	}
	for _, name := range pkg.EmbedFiles {
		add(filepath.Join(pkg.Dir, name))
	}
	for dir := pkg.Dir; len(dir) >= len(root); dir = filepath.Dir(dir) {
		entries, _ := os.ReadDir(dir) // the go command has just read it
		for _, entry := range entries {
			add(filepath.Join(dir, entry.Name()))
		}
	}
	return found
}
