package main

import (
	"os/exec"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/commands"
)

func TestIdentifyBuild(t *testing.T) {
	recorded := func(module, revision string) *debug.BuildInfo {
		info := &debug.BuildInfo{Main: debug.Module{Version: module}}
		if revision != "" {
			info.Settings = []debug.BuildSetting{{Key: "vcs", Value: "git"}, {Key: "vcs.revision", Value: revision}}
		}
		return info
	}
	const revision = "a1b2c3d4e5f60718293a4b5c6d7e8f9012345678"
	for _, test := range []struct {
		how    string
		linked cli.Build
		info   *debug.BuildInfo
		want   cli.Build
	}{
		{"go install at a tag", cli.Build{}, recorded("v0.7.1", ""), cli.Build{Version: "0.7.1"}},
		{"go install at a prerelease", cli.Build{}, recorded("v0.8.0-rc.1", ""), cli.Build{Version: "0.8.0-rc.1"}},
		{"go install at a commit before any tag", cli.Build{}, recorded("v0.0.0-20261226064620-a1b2c3d4e5f6", ""), cli.Build{Version: sourceVersion, Commit: "a1b2c3d"}},
		{"go install at a commit after a tag", cli.Build{}, recorded("v0.1.1-0.20261226064620-a1b2c3d4e5f6", ""), cli.Build{Version: sourceVersion, Commit: "a1b2c3d"}},
		{"go install at a commit after a prerelease", cli.Build{}, recorded("v0.1.0-rc.1.0.20261226064620-a1b2c3d4e5f6", ""), cli.Build{Version: sourceVersion, Commit: "a1b2c3d"}},
		{"go build with changed files", cli.Build{}, recorded("v0.0.0-20261226064620-a1b2c3d4e5f6+dirty", revision), cli.Build{Version: sourceVersion, Commit: "a1b2c3d"}},
		{"go build at a tag", cli.Build{}, recorded("v0.7.1", revision), cli.Build{Version: "0.7.1", Commit: "a1b2c3d"}},
		{"a source archive", cli.Build{}, recorded("(devel)", ""), cli.Build{Version: sourceVersion}},
		{"no record", cli.Build{}, nil, cli.Build{Version: sourceVersion}},
		{"make", cli.Build{Version: "9.9.9", Commit: "fffffff"}, recorded("v0.7.1", revision), cli.Build{Version: "9.9.9", Commit: "fffffff"}},
	} {
		if got := identifyBuild(test.linked, test.info); got != test.want {
			t.Errorf("%s: %+v, want %+v", test.how, got, test.want)
		}
	}
}

func TestMakeReleaseHasTheVersionOfTheSource(t *testing.T) {
	cmd := exec.Command("env", "-u", "VERSION", "-u", "MAKEFLAGS", "make", "-n", "-C", "../..", "release")
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "bin/release/kiloraft-"+sourceVersion+"-") || !strings.Contains(string(out), "main.version="+sourceVersion+" ") {
		t.Errorf("%v:\n%s", err, out)
	}
}

func TestVersion(t *testing.T) {
	c := clitest.Command{Commands: func(cc *cli.Context) []*cobra.Command {
		cc.Build = thisBuild()
		return commands.All(cc, nil)
	}}
	var got map[string]any
	clitest.ReadJSON(t, c.Run(t, "version", "-o", "json"), &got)
	if got["version"] != sourceVersion || got["go"] == "" {
		t.Errorf("version: %v", got)
	}
	if r := c.Run(t, "version"); !strings.HasPrefix(r.Stdout, "kiloraft "+sourceVersion) {
		t.Errorf("version: %+v", r)
	}
}
