package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

const scriptsDir = "tools/release/scripts/"

// writePackages writes a .deb and an .rpm, with the files that go below /usr and the units.
func (r release) writePackages(p platform, installed tree) error {
	deploy, err := readTree(deployDir)
	if err != nil {
		return err
	}
	all := installed.below("usr")
	for unit, mode := range map[string]int64{"kiloraft": 0o644, "kiloraft-backup": 0o600} {
		variables := deploy[unit+".env"]
		variables.header.Mode = mode
		all["etc/default/"+unit] = variables
		all["usr/lib/systemd/system/"+unit+".service"] = packagedUnit(deploy[unit+".service"])
	}
	all["etc/needrestart/conf.d/kiloraft.conf"] = regular(deploy["kiloraft-needrestart.conf"].content)
	if err := r.writePackage(p, rpm.DefaultRPM, all, "/usr/sbin/useradd"); err != nil {
		return err
	}
	// Debian has other places for two files.
	all["usr/share/zsh/vendor-completions/_kiloraft"] = installed[completions["zsh"]]
	delete(all, "usr/"+completions["zsh"])
	all["usr/share/doc/kiloraft/changelog.gz"] = regular(gzipped(installed[changelogPath].content))
	delete(all, "usr/"+changelogPath)
	return r.writePackage(p, deb.Default, all, "passwd")
}

// installedByHand matches the steps in the head of a unit that a package takes.
var installedByHand = regexp.MustCompile(`(?m)^#   (useradd|install -m 0755) .*\n|install -m \d+ \S+\.env `)

// packagedUnit returns a unit with the package's paths.
func packagedUnit(unit file) file {
	paths := strings.NewReplacer("/usr/local/bin/", "/usr/bin/", "/etc/systemd/", "/usr/lib/systemd/", "    # then", ":")
	return regular([]byte(paths.Replace(installedByHand.ReplaceAllString(string(unit.content), ""))))
}

func (r release) writePackage(p platform, format nfpm.Packager, all tree, dependency string) error {
	staging, err := os.MkdirTemp("", "release")
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	info := &nfpm.Info{Name: "kiloraft", Arch: p.arch, Version: r.version, Release: "1", Description: summary,
		Section: "database", Priority: "optional", Maintainer: "The Kiloraft project", License: licence, MTime: r.time}
	info.Depends = []string{dependency}
	info.RPM.BuildHost = "localhost"
	info.Scripts = nfpm.Scripts{PostInstall: scriptsDir + "postinstall", PreRemove: scriptsDir + "preremove",
		PostRemove: scriptsDir + "postremove"}
	for _, name := range all.names() {
		content := &files.Content{
			Source: filepath.Join(staging, strings.ReplaceAll(name, "/", "_")), Destination: "/" + name,
			FileInfo: &files.ContentFileInfo{Mode: fs.FileMode(all[name].header.Mode), MTime: r.time},
		}
		if strings.HasPrefix(name, "etc/") {
			content.Type = files.TypeConfigNoReplace
		} else if name == "usr/"+changelogPath { // only an .rpm has it there
			content.Type = files.TypeRPMDoc
		}
		if err := os.WriteFile(content.Source, all[name].content, 0o600); err != nil {
			return err
		}
		info.Contents = append(info.Contents, content)
	}
	info = nfpm.WithDefaults(info)
	var packaged bytes.Buffer
	if err := format.Package(info, &packaged); err != nil {
		return err
	}
	return r.write(format.ConventionalFileName(info), packaged.Bytes())
}
