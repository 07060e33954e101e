package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
)

var (
	umoci       = debian{packages: []string{"umoci"}, command: "umoci"}
	packageRoot = debianRoot{name: "bookworm", packages: "systemd,rpm,man-db"}
)

// releaseChecks are the suites of `make release-test`: tests of package apps, which run the files of bin/release.
var releaseChecks = []suite{
	app("archive", "TestArchive"),
	asRoot("deb", "TestDeb", packageRoot),
	asRoot("rpm", "TestRPM", packageRoot),
	asRoot("image", "TestImage", umoci),
	asRoot("chart", "TestPackagedChart", umoci, helm),
	asRoot("etcd-image", "TestEtcdImage", umoci),
	asRoot("kubeadm-image", "TestEtcdImageUnderKubeadm", umoci, kubernetes, etcdRelease("v3.6.18")),
}

// asRoot is app without a user namespace, which has only one user.
func asRoot(name, test string, sources ...source) suite {
	build := isolatedTest(namespaces, test, sources)
	return suite{name: name, build: func(ctx context.Context, c *config) (*exec.Cmd, error) {
		if os.Geteuid() != 0 {
			return nil, errors.New("this check needs files and processes of several users; run it as root")
		}
		return build(ctx, c)
	}}
}

// debianRoot is a fresh Debian. Unlike other sources it needs root.
type debianRoot struct{ name, packages string }

func (d debianRoot) folder() string { return "debootstrap-" + d.name }

func (d debianRoot) install(ctx context.Context, dir string) error {
	tool := filepath.Join(filepath.Dir(dir), "debian-debootstrap")
	if _, err := exec.LookPath("debootstrap"); err == nil {
		tool = ""
	} else if err := installOnce(ctx, debian{packages: []string{"debootstrap"}}, tool); err != nil {
		return err
	}
	// In a namespace of its own, an interrupted debootstrap leaves nothing mounted.
	_, err := output(ctx, "unshare", "--mount", "env", "DEBOOTSTRAP_DIR="+tool+"/usr/share/debootstrap",
		"PATH="+tool+"/usr/sbin:"+tool+"/usr/bin:"+os.Getenv("PATH"),
		"debootstrap", "--variant=minbase", "--include="+d.packages, "bookworm", filepath.Join(dir, "rootfs"))
	return err
}
