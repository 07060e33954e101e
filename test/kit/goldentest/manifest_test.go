package goldentest

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

func TestCheckManifests(t *testing.T) {
	line := func(name, content string) string {
		return fmt.Sprintf("%x  %s\n", sha256.Sum256([]byte(content)), name)
	}
	type files = map[string]string // "": the file is removed
	for name, c := range map[string]struct {
		tree, manifests files
		want            string
	}{
		"unchanged":            {},
		"moved":                {tree: files{"a/same.golden": "", "c/d/same.golden": "one"}},
		"exempt":               {tree: files{"bin/x.golden": "x", "test/e2e/x.golden": "x", ".git/x.golden": "x", "a/format1/testdata/x.golden": "x"}},
		"supplement":           {files{"a/v1_more.golden": "more"}, files{"v1_more.sum": line("v1_more.golden", "more")}, ""},
		"changed":              {tree: files{"b/same.golden": "new"}, want: "b/same.golden has changed since v1.sum"},
		"equal to its twin":    {tree: files{"b/same.golden": "one"}, want: "b/same.golden has changed since v1.sum"},
		"gone":                 {tree: files{"a/v2_new.golden": ""}, want: "v2_new.golden is gone, and v2.sum lists it"},
		"unlisted":             {tree: files{"a/test/v2_more.golden": "more"}, want: "a/test/v2_more.golden is in no manifest"},
		"copied":               {tree: files{"c/same.golden": "one"}, want: "c/same.golden is in no manifest"},
		"no manifest":          {manifests: files{"v2.sum": ""}, want: "write v2.sum beside the other manifests, with these lines:\n" + line("v2_new.golden", "three")},
		"unknown version":      {manifests: files{"v3.sum": "\n"}, want: "v3.sum is of no version"},
		"malformed line":       {manifests: files{"v1_more.sum": line("a/more.golden", "more")}, want: "a line is a SHA-256"},
		"another version":      {files{"a/v2_more.golden": "more"}, files{"v1_more.sum": line("v2_more.golden", "more")}, "whose name says version 2"},
		"list in a supplement": {files{"a/v2_kinds.list.golden": "kind"}, files{"v2_more.sum": line("v2_kinds.list.golden", "kind")}, "needs a new cluster version"},
	} {
		t.Run(name, func(t *testing.T) {
			edited := func(base, edits files) fstest.MapFS {
				fs := fstest.MapFS{}
				for _, set := range []files{base, edits} {
					for path, content := range set {
						if fs[path] = (&fstest.MapFile{Data: []byte(content)}); content == "" {
							delete(fs, path)
						}
					}
				}
				return fs
			}
			problems, err := CheckManifests(
				edited(files{"a/same.golden": "one", "b/same.golden": "two", "a/v2_new.golden": "three", "a/other.txt": "text"}, c.tree),
				edited(files{"v1.sum": line("same.golden", "one") + line("same.golden", "two"), "v2.sum": line("v2_new.golden", "three")}, c.manifests),
				[]clusterversion.Version{1, 2})
			if err != nil || len(problems) != min(len(c.want), 1) || !strings.Contains(strings.Join(problems, ""), c.want) {
				t.Errorf("problems %q, %v; want %q", problems, err, c.want)
			}
		})
	}
}
