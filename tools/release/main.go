package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const (
	summary   = "A sharded, strongly consistent key-value store that serves etcd's API"
	licence   = "Apache-2.0"
	deployDir = "docs/deploy"
)

// release is what all its files share.
type release struct {
	version, commit string
	time            time.Time // of every file
	dir             string    // has the binaries, and gets all else
}

// platform is a GOOS and a GOARCH.
type platform struct{ os, arch string }

// versionPattern matches what Debian, RPM, Helm and a registry all accept.
var versionPattern = regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.]+)?$`)

func main() {
	var r release
	flag.StringVar(&r.version, "version", "", "`VERSION` of the release")
	flag.StringVar(&r.commit, "commit", "", "`COMMIT` of the source")
	flag.StringVar(&r.dir, "dir", "bin/release", "`DIR` with a binary kiloraft-VERSION-OS-ARCH for each platform")
	seconds := flag.Int64("time", 1, "time of all files, in `SECONDS` since 1970")
	native := flag.String("kiloraft", "bin/kiloraft", "`BINARY` that runs on this machine")
	flag.Parse()
	r.time = time.Unix(*seconds, 0).UTC()
	if err := r.build(*native, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func (r release) build(native string, platforms []string) error {
	if !versionPattern.MatchString(r.version) {
		fmt.Fprintln(os.Stderr, "release: only the binaries are built; all else needs a VERSION like 1.2.3 or 1.2.3-rc.1")
		return r.writeChecksums()
	}
	manual, err := r.manual(native)
	if err != nil {
		return err
	}
	variants := map[string][]image{} // by product
	for _, name := range platforms {
		var p platform
		p.os, p.arch, _ = strings.Cut(name, "/")
		images, err := r.buildFor(p, manual)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		for _, i := range images {
			variants[i.product] = append(variants[i.product], i)
		}
	}
	for _, images := range variants {
		if err := r.writeImages(images); err != nil {
			return err
		}
	}
	if err := r.writeChart(); err != nil {
		return err
	}
	return r.writeChecksums()
}

// buildFor writes the archive and the packages of one platform, and returns its images.
func (r release) buildFor(p platform, manual tree) ([]image, error) {
	name := r.name("kiloraft", p)
	kiloraft, err := readKiloraft(filepath.Join(r.dir, name), p)
	if err != nil {
		return nil, err
	}
	// The files as they lie below /usr or /usr/local.
	installed := join(manual, kiloraft.documents(), tree{"bin/kiloraft": executable(kiloraft.binary)})
	err = errors.Join(r.write(name+".licences.txt", kiloraft.licences),
		r.write(name+".tar.gz", gzipped(installed.below(name).tar(r.time))))
	if err != nil || p.os != "linux" {
		return nil, err
	}
	if err := r.writePackages(p, installed); err != nil {
		return nil, err
	}
	return r.images(p, kiloraft)
}

func (r release) name(product string, p platform) string {
	return strings.Join([]string{product, r.version, p.os, p.arch}, "-")
}

func (r release) write(name string, content []byte) error {
	fmt.Println(filepath.Join(r.dir, name))
	return os.WriteFile(filepath.Join(r.dir, name), content, 0o644)
}

// writeChecksums writes what `sha256sum -c` reads.
func (r release) writeChecksums() error {
	entries, err := os.ReadDir(r.dir)
	if err != nil {
		return err
	}
	var sums []byte
	for _, entry := range entries {
		content, err := os.ReadFile(filepath.Join(r.dir, entry.Name()))
		if err != nil {
			return err
		}
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(content), entry.Name())
	}
	return r.write("SHA256SUMS", sums)
}

// output runs a command, and returns its standard output.
func output(cmd *exec.Cmd) (string, error) {
	cmd.Stderr = os.Stderr
	text, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w", cmd, err)
	}
	return string(text), nil
}
