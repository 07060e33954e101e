package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// The script evaluates the file and matches a unit as needrestart 3.6 does.
func TestNeedrestartSparesEveryUnitThatRunsKiloraft(t *testing.T) {
	cputest.NeedTool(t, "perl")
	const script = `use strict; our %nrconf = (override_rc => {qr(^dbus) => 0}); eval shift; die $@ if $@;
		my $rules = $nrconf{override_rc};
		for my $unit (@ARGV) { print "$unit " unless grep { "$unit.service" =~ /$_/ && !$rules->{$_} } keys %$rules }`
	proc, units := t.TempDir(), []string{"dbus", "kiloraft", "kiloraft-backup"}
	for unit, binary := range map[string]string{
		"etcd": "/usr/bin/kiloraft (deleted)", `standby@a\x2db`: "/opt/kiloraft", "real-etcd": "/usr/bin/etcd",
	} {
		dir := filepath.Join(proc, fmt.Sprint(len(units)))
		if err := errors.Join(os.Mkdir(dir, 0o700), os.Symlink(binary, dir+"/exe")); err != nil {
			t.Fatal(err)
		}
		writeFile(t, dir+"/cgroup", "0::/system.slice/"+unit+".service\n")
		units = append(units, unit)
	}
	conf := strings.ReplaceAll(readFile(t, deployDir+"kiloraft-needrestart.conf"), "/proc/", proc+"/")
	perl := exec.Command("perl", append([]string{"-we", script, conf}, units...)...)
	perl.Env = []string{"LC_ALL=C"}
	if restarted, err := perl.CombinedOutput(); err != nil || string(restarted) != "real-etcd " {
		t.Errorf("restarted: %s, %v", restarted, err)
	}
}

// Go's images ignore the toolchain line, so their tags name the release too.
func TestAllBuildsNameOneToolchain(t *testing.T) {
	root := os.DirFS(moduleRoot)
	named := regexp.MustCompile(`(?:\ntoolchain go|golang:)([\d.]+)`)
	files := []string{"docs/deploy/Dockerfile", "go.mod"}
	for _, pattern := range []string{".github/workflows/*", "tools/go.mod", "tools/*/go.mod",
		"test/*/go.mod", "test/*/*/go.mod", "test/*/*/*/go.mod"} {
		matches, _ := fs.Glob(root, pattern)
		files = append(files, matches...)
	}
	byRelease := map[string][]string{}
	for _, file := range files {
		if m := named.FindStringSubmatch(readFile(t, filepath.Join(moduleRoot, file))); m != nil {
			byRelease[m[1]] = append(byRelease[m[1]], file)
		} else {
			t.Errorf("%s names no toolchain", file)
		}
	}
	if len(byRelease) != 1 {
		t.Errorf("the toolchains differ: %v", byRelease)
	}
}
