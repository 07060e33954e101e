package main

import (
	"context"
	"fmt"

	"github.com/kiloraft/kiloraft/test/releases/history"
)

var (
	qemu      = debian{packages: []string{"qemu-system-x86", "e2fsprogs"}, command: "qemu-system-x86_64"}
	kubelet   = conda{spec: "kubernetes-node=1.34.3", command: "kubelet"}
	guestRoot = debianRoot{name: "machine", packages: "systemd-sysv,udev,dbus,linux-image-cloud-amd64,iproute2,iptables," +
		"procps,curl,ca-certificates,busybox-static,etcd-server,etcd-client,containerd,runc,containernetworking-plugins," +
		"apparmor,docker.io,docker-compose,docker-registry,skopeo"}
	// bareRoot has no systemd and no services, so it boots in seconds.
	bareRoot = debianRoot{name: "bare-machine", packages: "linux-image-cloud-amd64,iproute2"}
)

// machineStages are the suites of `make machine-test`: tests of package apps. All but the first boot a fresh Debian.
var machineStages = []suite{
	app("kvm-fallback", "TestMachineFallsBackToEmulation"),
	asRoot("paused", "TestMachinePaused", qemu, bareRoot),
	inGuest("systemd", "TestMachineSystemd", releasedPackage(history.Releases[len(history.Releases)-1])),
	inGuest("debian-etcd", "TestMachineDebianEtcd"),
	inGuest("containers", "TestMachineContainers"),
	inGuest("kubelet", "TestMachineKubelet", kubelet, kubernetes, etcdRelease("v3.6.18")),
	inGuest("kubernetes", "TestMachineKubernetes", kubelet, kubernetes, kubectl, etcdRelease("v3.6.18")),
}

func inGuest(name, test string, sources ...source) suite {
	return asRoot(name, test, append(sources, qemu, guestRoot)...)
}

// releasedPackage is the .deb of a commit, as its own `make release` builds it.
type releasedPackage string

func (r releasedPackage) folder() string { return "kiloraft-" + string(r) }

func (r releasedPackage) install(ctx context.Context, dir string) error {
	// The variables of the calling make, like VERSION, are not meant for this one.
	const script = `unset MAKEFLAGS VERSION; mkdir -p "$1/source"
		git -C ../.. archive "$2" | tar x -C "$1/source"
		make -C "$1/source" release PLATFORMS=linux/amd64 PGO=off COMMIT="$2"
		mv "$1"/source/bin/release/*.deb "$1/released.deb"; rm -r "$1/source"`
	if _, err := output(ctx, "bash", "-eo", "pipefail", "-c", script, "bash", dir, string(r)); err != nil {
		return fmt.Errorf("building the release %s, which needs the whole git history: %w", r, err)
	}
	return nil
}
