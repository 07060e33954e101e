package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A source installs a program into a folder. It needs no root, changes nothing else on the machine, and starts no service.
type source interface {
	// folder names the installation in the cache.
	folder() string
	install(ctx context.Context, dir string) error
}

// cache is the absolute path of the folder with all installations.
type cache string

// searchPaths has the folders of an installation that belong into each variable, as patterns.
var searchPaths = map[string][]string{
	"PATH":            {"bin", "sbin", "usr/bin", "usr/sbin", "usr/lib/postgresql/*/bin"},
	"LD_LIBRARY_PATH": {"lib/*-linux-gnu", "usr/lib/*-linux-gnu"},
	"PYTHONPATH":      {"usr/lib/python3/dist-packages"},
	"NODE_PATH":       {"node_modules"},
	"RELEASED_DEB":    {"released.deb"},
	"DEBIAN_ROOT":     {"rootfs"},
}

// install installs what the cache lacks, and returns the environment variables that lead to all sources.
func (c cache) install(ctx context.Context, sources []source) (variables []string, err error) {
	var dirs []string
	for _, s := range sources {
		dir := filepath.Join(string(c), s.folder())
		if err := installOnce(ctx, s, dir); err != nil {
			return nil, err
		}
		dirs = append(dirs, dir)
	}
	for name, patterns := range searchPaths {
		path := matches(dirs, patterns)
		if name == "PATH" {
			// Debian's packages that the machine has are not downloaded. They precede other builds in the user's PATH.
			path = slices.Concat(path, matches([]string{"/"}, patterns), filepath.SplitList(os.Getenv("PATH")))
		}
		variables = append(variables, name+"="+strings.Join(path, ":"))
	}
	return variables, nil
}

func matches(dirs, patterns []string) (paths []string) {
	for _, dir := range dirs {
		for _, pattern := range patterns {
			names, _ := fs.Glob(os.DirFS(dir), pattern)
			for _, name := range names {
				paths = append(paths, filepath.Join(dir, name))
			}
		}
	}
	return paths
}

// errInPath says that a program cannot be installed, but that the machine has it.
var errInPath = errors.New("the program is in PATH")

func installOnce(ctx context.Context, s source, dir string) error {
	done := filepath.Join(dir, "installed")
	if _, err := os.Stat(done); err == nil {
		return nil
	}
	// An installation that was interrupted begins again.
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(filepath.Dir(dir), 0o755)); err != nil {
		return err
	}
	fmt.Println("installing", dir)
	switch err := s.install(ctx, dir); {
	case errors.Is(err, errInPath):
		fmt.Println(err)
		return nil
	case err != nil:
		return err
	}
	return os.WriteFile(done, nil, 0o644)
}

// needInstaller returns nil if the machine has the installer. command is the program that it would install, or "" for a library.
func needInstaller(installer, what, command string) error {
	if _, err := exec.LookPath(installer); err == nil {
		return nil
	}
	missing := fmt.Sprintf("%s is not in PATH, and is needed to install %s", installer, what)
	if command == "" {
		return errors.New(missing)
	}
	if _, err := exec.LookPath(command); err == nil {
		return fmt.Errorf("%s; %w, and is used as it is", missing, errInPath)
	}
	return fmt.Errorf("%s; install %s, or put %s into PATH", missing, installer, command)
}

// debian unpacks packages, and those of their dependencies that the machine lacks.
type debian struct {
	packages []string
	command  string
}

func (d debian) folder() string { return "debian-" + d.packages[0] }

func (d debian) install(ctx context.Context, dir string) error {
	if err := needInstaller("apt-get", "Debian's "+strings.Join(d.packages, ", "), d.command); err != nil {
		return err
	}
	// With lists and archives of its own, apt needs no root.
	lists, archives := filepath.Join(filepath.Dir(dir), "apt-lists"), filepath.Join(dir, "archives")
	if err := errors.Join(os.MkdirAll(lists+"/partial", 0o755), os.MkdirAll(archives+"/partial", 0o755)); err != nil {
		return err
	}
	options := []string{"-q", "-o", "Debug::NoLocking=1", "-o", "Dir::State::Lists=" + lists, "-o", "Dir::Cache=" + dir, "-o", "Dir::Cache::Archives=" + archives}
	// One source of the machine that is out of reach fails the update, though the packages may come from another.
	_, updateErr := output(ctx, "apt-get", append(options, "update")...)
	download := []string{"install", "--yes", "--download-only", "--no-upgrade", "--no-install-recommends"}
	if _, err := output(ctx, "apt-get", slices.Concat(options, download, d.packages)...); err != nil {
		return errors.Join(updateErr, err)
	}
	for _, file := range matches([]string{archives}, []string{"*.deb"}) {
		if _, err := output(ctx, "dpkg-deb", "--extract", file, dir); err != nil {
			return err
		}
	}
	return os.RemoveAll(archives)
}

// conda installs a package of conda-forge.
type conda struct{ spec, command string }

func (c conda) folder() string { return "conda-" + strings.ReplaceAll(c.spec, "=", "-") }

func (c conda) install(ctx context.Context, dir string) error {
	if err := needInstaller("micromamba", "conda-forge's "+c.spec, c.command); err != nil {
		return err
	}
	_, err := output(ctx, "micromamba", "create", "--yes", "--quiet", "--prefix", dir, "--override-channels", "--channel", "conda-forge", c.spec)
	return err
}

// npm installs a library for Node.js.
type npm struct{ spec string }

func (n npm) folder() string { return "node-" + strings.ReplaceAll(n.spec, "@", "-") }

func (n npm) install(ctx context.Context, dir string) error {
	if err := needInstaller("npm", "the library "+n.spec+" for Node.js", ""); err != nil {
		return err
	}
	_, err := output(ctx, "npm", "install", "--prefix", dir, "--ignore-scripts", "--no-audit", "--no-fund", n.spec)
	if err != nil {
		return err
	}
	// The link makes the tests run the user's Node.js, although Debian's older one would precede it.
	node, err := exec.LookPath("node")
	if err != nil {
		return err
	}
	bin := filepath.Join(dir, "bin")
	return errors.Join(os.MkdirAll(bin, 0o755), os.Symlink(node, filepath.Join(bin, "node")))
}

// goPrograms builds commands of a Go module, which are in its folder cmd.
type goPrograms struct {
	module, version string
	commands        []string
}

func (g goPrograms) folder() string { return "go-" + g.commands[0] + "-" + g.version }

func (g goPrograms) install(ctx context.Context, dir string) error {
	args := []string{"GOBIN=" + filepath.Join(dir, "bin"), "go", "install"}
	for _, command := range g.commands {
		args = append(args, g.module+"/cmd/"+command+"@"+g.version)
	}
	_, err := output(ctx, "env", args...)
	return err
}

// etcdRelease builds a release of etcd's server. `go install` refuses that module, because it replaces others.
type etcdRelease string

func (e etcdRelease) folder() string { return "go-etcd-" + string(e) }

func (e etcdRelease) install(ctx context.Context, dir string) error {
	const module = "go.etcd.io/etcd/server/v3"
	requirement := fmt.Appendf(nil, "module release\n\nrequire %s %s\n", module, e)
	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(dir+"/go.mod", requirement, 0o644)); err != nil {
		return err
	}
	_, err := output(ctx, "go", "build", "-C", dir, "-mod=mod", "-trimpath", "-o", "bin/etcd", module)
	return err
}
