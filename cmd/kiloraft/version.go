package main

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"strings"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
)

// sourceVersion is the version of this source. The Makefile reads it from this line.
const sourceVersion = "0.16.0"

// The linker may set both; see the Makefile.
var version, commit string

func thisBuild() cli.Build {
	info, _ := debug.ReadBuildInfo()
	return identifyBuild(cli.Build{Version: version, Commit: commit}, info)
}

// pseudoVersion matches what Go calls a commit that has no tag, like v0.0.0-20261226064620-a1b2c3d4e5f6.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{7})[0-9a-f]{5}$`)

// identifyBuild completes what the linker has set with what Go has recorded. info may be nil.
//
// `go install` records the module's version and no commit. A build in a checkout records both, and one of a source archive neither.
// The number in a pseudo-version is only the last tag plus one, so sourceVersion replaces it.
func identifyBuild(linked cli.Build, info *debug.BuildInfo) cli.Build {
	var recorded cli.Build
	if info != nil {
		module, _, _ := strings.Cut(info.Main.Version, "+") // +dirty, +incompatible
		if m := pseudoVersion.FindStringSubmatch(module); m != nil {
			recorded.Commit = m[1]
		} else if tag, ok := strings.CutPrefix(module, "v"); ok {
			recorded.Version = tag
		}
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" && len(s.Value) >= 7 {
				recorded.Commit = s.Value[:7]
			}
		}
	}
	return cli.Build{Version: cmp.Or(linked.Version, recorded.Version, sourceVersion), Commit: cmp.Or(linked.Commit, recorded.Commit)}
}
