package goldentest

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

// A manifest has a line for each golden file of a cluster version: its SHA-256, two spaces, and its name
// without the folder, so that packages can move.
//
//	v2.sum          the files that came with version 2
//	v2_topic.sum    a supplement: later samples of formats that version 2 already had
//
// A supplement has no lists, because a new line in a list is a new format. Package test/releases/frozen checks
// that it came without a change of production code.

const (
	suffix     = ".golden"
	listSuffix = ".list" + suffix
)

var (
	manifestName = regexp.MustCompile(`^v([1-9][0-9]{0,8})(_[a-z0-9_]+)?\.sum$`)
	manifestLine = regexp.MustCompile(`^([0-9a-f]{64})  ([^/]+\.golden)$`)
	versionInUse = regexp.MustCompile(`^v([1-9][0-9]{0,8})_`)
)

// ManifestVersion returns the version of the manifest with a file name, and whether it is a supplement.
// The version is 0 if the name is not that of a manifest.
func ManifestVersion(name string) (v clusterversion.Version, supplement bool) {
	m := manifestName.FindStringSubmatch(name)
	if m == nil {
		return 0, false
	}
	return versionOf(m[1]), m[2] != ""
}

// versionOf converts digits that a regular expression has bounded.
func versionOf(digits string) clusterversion.Version {
	n, _ := strconv.Atoi(digits)
	return clusterversion.Version(n)
}

// goldenFile is a golden file in the tree or in a manifest.
type goldenFile struct{ path, hash string }

func (f goldenFile) name() string { return path.Base(f.path) }

func (f goldenFile) line() string { return f.hash + "  " + f.name() }

// version is the one that the file's name begins with. Files without one are of version 1.
func (f goldenFile) version() clusterversion.Version {
	if m := versionInUse.FindStringSubmatch(f.name()); m != nil {
		return versionOf(m[1])
	}
	return clusterversion.V1
}

// Manifest returns a manifest with all golden files of a version in a module's tree.
func Manifest(tree fs.FS, v clusterversion.Version) (string, error) {
	files, err := findGoldenFiles(tree)
	slices.SortStableFunc(files, func(a, b goldenFile) int { return strings.Compare(a.name(), b.name()) })
	var lines strings.Builder
	for _, f := range files {
		if f.version() == v {
			lines.WriteString(f.line() + "\n")
		}
	}
	return lines.String(), err
}

// CheckManifests compares the golden files in a module's tree with the manifests, which are the files *.sum in
// the root of manifests. It returns the problems, each with what to do.
func CheckManifests(tree, manifests fs.FS, versions []clusterversion.Version) ([]string, error) {
	files, err := findGoldenFiles(tree)
	if err != nil {
		return nil, err
	}
	names, err := fs.Glob(manifests, "*.sum")
	if err != nil {
		return nil, err
	}
	c := &manifestCheck{versions: versions, unlisted: files}
	for _, name := range names {
		text, err := fs.ReadFile(manifests, name)
		if err != nil {
			return nil, err
		}
		c.readManifest(name, string(text))
	}
	c.reportMissing()
	for _, v := range versions {
		if name := fmt.Sprintf("v%d.sum", v); !slices.Contains(names, name) {
			c.reportAbsentManifest(name, v)
		}
	}
	for _, f := range c.unlisted {
		c.report("%s is in no manifest; its line is\n%s\nA new format belongs to the open cluster version N, "+
			"in files named vN_*; `go test ./internal/clusterversion -update` lists them. "+
			`A further sample of an unchanged format needs a supplement. See "How to change a format" in docs/internals/formats.md.`, f.path, f.line())
	}
	return c.problems, nil
}

// isExempt reports whether the golden files in a folder are no formats of a cluster version:
//
//	bin        has the trees of earlier releases
//	test       has programs that define no format
//	format1    converts stores that are older than cluster version 1
func isExempt(folder string) bool {
	name := path.Base(folder)
	return folder == "bin" || folder == "test" || name == "format1" || name != "." && strings.HasPrefix(name, ".")
}

func findGoldenFiles(tree fs.FS) (files []goldenFile, err error) {
	err = fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && isExempt(name):
			return fs.SkipDir
		case entry.IsDir() || !strings.HasSuffix(name, suffix):
			return nil
		}
		content, err := fs.ReadFile(tree, name)
		files = append(files, goldenFile{name, fmt.Sprintf("%x", sha256.Sum256(content))})
		return err
	})
	return files, err
}

// manifestCheck pairs each line of a manifest with one file. Files of different packages may share a name.
type manifestCheck struct {
	versions []clusterversion.Version
	unlisted []goldenFile // of the tree, and not paired yet
	missing  []goldenFile // lines without a file; the path's folder is the manifest
	problems []string
}

func (c *manifestCheck) report(format string, args ...any) {
	c.problems = append(c.problems, fmt.Sprintf(format, args...))
}

// take removes the first unlisted file that matches, and returns it.
func (c *manifestCheck) take(matches func(goldenFile) bool) (f goldenFile, found bool) {
	i := slices.IndexFunc(c.unlisted, matches)
	if i < 0 {
		return f, false
	}
	f = c.unlisted[i]
	c.unlisted = slices.Delete(c.unlisted, i, i+1)
	return f, true
}

func (c *manifestCheck) readManifest(name, text string) {
	version, supplement := ManifestVersion(name)
	if !slices.Contains(c.versions, version) {
		c.report("the manifest %s is of no version in clusterversion.All; its name must be like v1.sum or v1_topic.sum", name)
		return
	}
	for line := range strings.Lines(text) {
		m := manifestLine.FindStringSubmatch(strings.TrimSuffix(line, "\n"))
		if m == nil {
			c.report("%s has the line %q; a line is a SHA-256, two spaces, and the name of a golden file without its folder", name, line)
			continue
		}
		listed := goldenFile{path.Join(name, m[2]), m[1]}
		if listed.version() != version {
			c.report("%s lists %s, whose name says version %d; begin the name with v%d_", name, listed.name(), listed.version(), version)
		}
		if supplement && strings.HasSuffix(listed.name(), listSuffix) {
			c.report("the supplement %s has the list %s; what a list gains is a new format, and needs a new cluster version", name, listed.name())
		}
		if _, found := c.take(func(f goldenFile) bool { return f.line() == listed.line() }); !found {
			c.missing = append(c.missing, listed)
		}
	}
}

func (c *manifestCheck) reportMissing() {
	for _, listed := range c.missing {
		manifest := path.Dir(listed.path)
		if f, found := c.take(func(f goldenFile) bool { return f.name() == listed.name() }); found {
			c.report("%s has changed since %s listed it; restore it from git.\n%s", f.path, manifest, advice)
		} else {
			c.report("%s is gone, and %s lists it; restore it from git. It may move to another folder, and keeps its name.", listed.name(), manifest)
		}
	}
}

func (c *manifestCheck) reportAbsentManifest(name string, v clusterversion.Version) {
	var lines strings.Builder
	for {
		f, found := c.take(func(f goldenFile) bool { return f.version() == v })
		if !found {
			break
		}
		lines.WriteString(f.line() + "\n")
	}
	c.report("cluster version %d has no manifest; when its golden files are complete, write %s beside the other manifests, with these lines:\n%s", v, name, &lines)
}
