package main

import (
	"os/exec"
	"runtime/debug"
	"strings"
	"testing"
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
		linked build
		info   *debug.BuildInfo
		want   build
	}{
		{"go install at a tag", build{}, recorded("v0.7.1", ""), build{"0.7.1", ""}},
		{"go install at a prerelease", build{}, recorded("v0.8.0-rc.1", ""), build{"0.8.0-rc.1", ""}},
		{"go install at a commit before any tag", build{}, recorded("v0.0.0-20261226064620-a1b2c3d4e5f6", ""), build{sourceVersion, "a1b2c3d"}},
		{"go install at a commit after a tag", build{}, recorded("v0.1.1-0.20261226064620-a1b2c3d4e5f6", ""), build{sourceVersion, "a1b2c3d"}},
		{"go install at a commit after a prerelease", build{}, recorded("v0.1.0-rc.1.0.20261226064620-a1b2c3d4e5f6", ""), build{sourceVersion, "a1b2c3d"}},
		{"go build with changed files", build{}, recorded("v0.0.0-20261226064620-a1b2c3d4e5f6+dirty", revision), build{sourceVersion, "a1b2c3d"}},
		{"go build at a tag", build{}, recorded("v0.7.1", revision), build{"0.7.1", "a1b2c3d"}},
		{"a source archive", build{}, recorded("(devel)", ""), build{sourceVersion, ""}},
		{"no record", build{}, nil, build{sourceVersion, ""}},
		{"make", build{"9.9.9", "fffffff"}, recorded("v0.7.1", revision), build{"9.9.9", "fffffff"}},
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
