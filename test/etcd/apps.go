package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// The versions are those that docs/etcd/programs.md names. Debian's come with its release, which is 12 for that page.
var (
	kubernetes = conda{spec: "kubernetes-server=1.34.3", command: "kubeadm"}
	kubectl    = conda{spec: "kubernetes-client=1.34.3", command: "kubectl"}
	helm       = conda{spec: "kubernetes-helm=4.2.0", command: "helm"}
	seaweedfs  = conda{spec: "seaweedfs=4.18", command: "weed"}
	oldEtcdctl = debian{packages: []string{"etcd-client"}, command: "etcdctl"}
	// basics are what all tests need.
	basics = debian{packages: []string{"curl", "openssl", "iproute2"}, command: "curl"}
)

// apps are the suites of `make etcd-apps`. Each runs one test of package apps.
var apps = []suite{
	app("curl", "TestCurl"),
	app("etcdctl", "TestEtcdctl", oldEtcdctl),
	app("etcd3gw", "TestEtcd3gw", debian{packages: []string{"python3-etcd3gw"}}),
	app("python-etcd3", "TestPythonEtcd3", debian{packages: []string{"python3-etcd3"}}),
	app("node-etcd3", "TestNodeEtcd3", npm{spec: "etcd3@1.1.2"}),
	app("kubeadm", "TestKubeadm", kubernetes),
	app("kubernetes-faults", "TestKubernetesThroughFaults", kubernetes),
	app("kubernetes-flood", "TestKubernetesThroughAFlood", kubernetes),
	withTools(app("kubernetes-standby", "TestKubernetesMovesToAStandby", kubernetes), etcdServer),
	withTools(app("standby-move", "TestMoveFromEtcd", conda{spec: "kubernetes-server=1.33.4", command: "kubeadm"},
		debian{packages: []string{"haproxy"}, command: "haproxy"}, oldEtcdctl), etcdServer),
	withTools(app("kubeadm-stacked", "TestKubeadmStacked", kubernetes, kubectl), etcdTools),
	withTools(app("kubeadm-upgrade", "TestKubeadmUpgrade", kubernetes, kubectl), etcdTools),
	withTools(app("kwokctl", "TestKwokctl", kubernetes, kubectl,
		goPrograms{module: "sigs.k8s.io/kwok", version: "v0.8.0", commands: []string{"kwok", "kwokctl"}}), etcdTools),
	withTools(app("envtest", "TestEnvtest", kubernetes), goTests("kubernetes", "./envtest")),
	app("helm-values", "TestHelmValues", helm),
	app("helm", "TestHelm", helm, kubernetes, kubectl),
	app("helm-one-pod", "TestHelmFromOnePod", helm, kubernetes, kubectl),
	app("helm-pod-down", "TestHelmWhileAPodIsDown", helm, kubernetes, kubectl),
	app("systemd-unit", "TestSystemdUnit"),
	app("takeover-3.4", "TestTakeoverOf34", debian{packages: []string{"etcd-server"}, command: "etcd"}),
	app("takeover-3.5", "TestTakeoverOf35", etcdRelease("v3.5.16")), // its database lists promoted members as learners
	app("takeover-3.6", "TestTakeoverOf36", etcdRelease("v3.6.18")),
	app("patroni", "TestPatroni", debian{packages: []string{"patroni", "python3-etcd", "postgresql"}, command: "patroni"}),
	app("vault", "TestVault", conda{spec: "vault=2.0.1", command: "vault"}),
	app("coredns", "TestCoreDNS", conda{spec: "coredns=1.8.4", command: "coredns"}),
	app("traefik", "TestTraefik", conda{spec: "traefik=3.7.1", command: "traefik"}),
	app("seaweedfs", "TestSeaweedFS", seaweedfs),
	app("apisix-calls", "TestAPISIX"),
	app("kamaji-calls", "TestKamaji", kubernetes),
	app("cilium-calls", "TestCilium"),
}

// drills are the suites of `make backup-drill`, which are tests of package apps, too.
var drills = []suite{
	app("s3", "TestBackupToS3", seaweedfs),
	app("disk", "TestBackupToDisk"),
	app("kubernetes", "TestKubernetesDrill", kubernetes),
}

// isolate runs its arguments in the namespaces that unshare has made. It is their first process, so it reaps orphans, and the kernel
// kills all that is left when it ends. An empty /run hides the machine's services, and a killed PostgreSQL leaves files in
// /dev/shm. 192.0.2.1 stands for the machine's own address.
const isolate = `
ip link set lo up
ip address add 192.0.2.1/32 dev lo
mount -t tmpfs run /run
mount -t tmpfs shm /dev/shm
"$@" &
wait $!
`

// namespaces are arguments of unshare.
var namespaces = []string{"--net", "--ipc", "--pid", "--mount-proc", "--fork", "--kill-child"}

// withTools returns a suite that also builds programs, and has their folder in its PATH.
func withTools(s suite, tools builder) suite {
	build := s.build
	s.build = func(ctx context.Context, c *config) (*exec.Cmd, error) {
		if _, err := tools(ctx, c); err != nil {
			return nil, err
		}
		cmd, err := build(ctx, c)
		for i := 0; err == nil && i < len(cmd.Env); i++ {
			if path, ok := strings.CutPrefix(cmd.Env[i], "PATH="); ok {
				cmd.Env[i] = "PATH=" + c.bin + ":" + path
			}
		}
		return cmd, err
	}
	return s
}

func etcdTools(ctx context.Context, c *config) (*exec.Cmd, error) {
	return nil, c.buildPrograms(ctx, map[string]string{
		"etcdctl": "go.etcd.io/etcd/etcdctl/v3", "etcdutl": "go.etcd.io/etcd/etcdutl/v3"})
}

func etcdServer(ctx context.Context, c *config) (*exec.Cmd, error) {
	return nil, c.buildPrograms(ctx, map[string]string{"etcd": "go.etcd.io/etcd/server/v3"})
}

func app(name, test string, sources ...source) suite {
	unshare := append([]string{"--user", "--map-root-user"}, namespaces...)
	return suite{name: name, build: isolatedTest(unshare, test, sources)}
}

// isolatedTest builds a test of package apps, which runs with these arguments of unshare.
func isolatedTest(unshare []string, test string, sources []source) builder {
	return func(ctx context.Context, c *config) (*exec.Cmd, error) {
		if _, err := output(ctx, "unshare", append(unshare, "true")...); err != nil {
			return nil, fmt.Errorf("the programs run only in namespaces of their own, which this machine refuses to this user: %w", err)
		}
		variables, err := c.cache.install(ctx, append(sources, basics))
		if err != nil {
			return nil, err
		}
		if c.control {
			if _, err := etcdServer(ctx, c); err != nil {
				return nil, err
			}
			variables = append(variables, "APPS_CONTROL="+filepath.Join(c.bin, "etcd"))
		}
		tests, err := goTests(".", "./apps")(ctx, c)
		cmd := subprocess.Command(ctx, "unshare", slices.Concat(unshare, []string{"sh", "-ec", isolate, "sh"}, tests.Args)...)
		cmd.Args = append(cmd.Args, "-test.timeout=40m", "-test.run=^"+test+"$/"+c.only)
		cmd.Dir, cmd.Env = "apps", append(cmd.Env, variables...)
		return cmd, err
	}
}
