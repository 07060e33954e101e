package main

import (
	"cmp"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// sourceVersion is the version of this source. The Makefile reads it from this line.
const sourceVersion = "0.4.0"

// The linker may set both; see the Makefile.
var version, commit string

// build identifies a binary.
type build struct {
	version string // like 0.2.0
	commit  string // like a1b2c3d; "": unknown
}

func thisBuild() build {
	info, _ := debug.ReadBuildInfo()
	return identifyBuild(build{version, commit}, info)
}

// pseudoVersion matches what Go calls a commit that has no tag, like v0.0.0-20261226064620-a1b2c3d4e5f6.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{7})[0-9a-f]{5}$`)

// identifyBuild completes what the linker has set with what Go has recorded. info may be nil.
//
// `go install` records the module's version and no commit. A build in a checkout records both, and one of a source archive neither.
// The number in a pseudo-version is only the last tag plus one, so sourceVersion replaces it.
func identifyBuild(linked build, info *debug.BuildInfo) build {
	var recorded build
	if info != nil {
		module, _, _ := strings.Cut(info.Main.Version, "+") // +dirty, +incompatible
		if m := pseudoVersion.FindStringSubmatch(module); m != nil {
			recorded.commit = m[1]
		} else if tag, ok := strings.CutPrefix(module, "v"); ok {
			recorded.version = tag
		}
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" && len(s.Value) >= 7 {
				recorded.commit = s.Value[:7]
			}
		}
	}
	return build{cmp.Or(linked.version, recorded.version, sourceVersion), cmp.Or(linked.commit, recorded.commit)}
}

// versionText returns the version and the commit: 0.2.0 (a1b2c3d).
func versionText() string {
	b := thisBuild()
	if b.commit == "" {
		return b.version
	}
	return b.version + " (" + b.commit + ")"
}

// versionLine returns what `kiloraft version` prints.
func versionLine() string {
	return fmt.Sprintf("kiloraft %s %s %s/%s", versionText(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

func (a *app) versionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version of this program",
		Example: `  kiloraft version
  kiloraft version -o json`,
		Args: noArguments,
		RunE: func(*cobra.Command, []string) error {
			b := thisBuild()
			record := struct {
				Version string `json:"version"`
				Commit  string `json:"commit"`
				Go      string `json:"go"`
				OS      string `json:"os"`
				Arch    string `json:"arch"`
			}{b.version, b.commit, runtime.Version(), runtime.GOOS, runtime.GOARCH}
			return a.printLine(record, "%s", versionLine())
		},
	}
	ignoreGlobalFlags(cmd, "endpoints", "certs-dir", "client", "timeout")
	return cmd
}
