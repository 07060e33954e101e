package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

func TestPackagesContainTheChangelog(t *testing.T) {
	t.Chdir("../..")
	r, p := release{version: "1.2.3", time: time.Unix(1, 0), dir: t.TempDir()}, platform{"linux", "amd64"}
	changelog := must(os.ReadFile("CHANGELOG.md"))
	documents := must(readKiloraft("go.mod", p)).documents() // any file will do as the binary
	if !bytes.Equal(documents["share/doc/kiloraft/CHANGELOG.md"].content, changelog) {
		t.Errorf("the archives and images would have %q", documents.names())
	}
	if err := r.writePackages(p, join(documents, tree{completions["zsh"]: regular(nil)})); err != nil {
		t.Fatal(err)
	}

	// The header of an .rpm lists the files without compression.
	if !bytes.Contains(must(os.ReadFile(filepath.Join(r.dir, "kiloraft-1.2.3-1.x86_64.rpm"))), []byte("\x00CHANGELOG.md\x00")) {
		t.Error("the .rpm lacks CHANGELOG.md")
	}

	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("dpkg-deb is not installed") //lacking: dpkg-deb
	}
	must(exec.Command("dpkg-deb", "--extract", filepath.Join(r.dir, "kiloraft_1.2.3-1_amd64.deb"), r.dir).Output())
	docs := filepath.Join(r.dir, "usr/share/doc/kiloraft")
	if got, err := exec.Command("zcat", docs+"/changelog.gz").Output(); err != nil || !bytes.Equal(got, changelog) {
		t.Errorf("the .deb has %d of %d bytes of the changelog: %v", len(got), len(changelog), err)
	}
	if _, err := os.Stat(docs + "/CHANGELOG.md"); err == nil {
		t.Error("the .deb has the changelog twice")
	}
}
