package apps

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// impatientUpgrade shortens the waits before a rollback. kubeadm still pauses for 135 seconds.
const impatientUpgrade = `apiVersion: kubeadm.k8s.io/v1beta4
kind: UpgradeConfiguration
timeouts: {upgradeManifests: 20s, etcdAPICall: 1s}
`

// beginUpgrade runs kubeadm until it has copied the data and replaced etcd's manifest, and stops the old pod.
func (c *controlPlane) beginUpgrade(build int, flags string) *subprocess.Process {
	tag := fmt.Sprint("3.7.5-kiloraft.", build)
	c.awaitOutput("kube-apiserver", c.expand(`KUBECTL get configmap -n kube-system kubeadm-config -o yaml |
		sed 's/imageTag: .*/imageTag: `+tag+`/' | KUBECTL replace -f -`))
	c.run(c.expand("rm -rf NAME/etc/kubernetes/tmp; ETCDCTL put before " + tag))
	upgrade := c.start(tag+".log", c.expand("KUBEADM upgrade apply phase control-plane "+flags))
	_, err := upgrade.AwaitLog(patience, "Waiting for the kubelet")
	check(c.T, err)
	c.expect(c.expand("cat NAME/etc/kubernetes/manifests/etcd.yaml"), tag)
	c.run(c.expand("ETCDCTL put after " + tag))
	check(c.T, c.etcd.Stop(syscall.SIGTERM, patience))
	return upgrade
}

// upgrade plays the kubelet in an upgrade that succeeds.
func (c *controlPlane) upgrade(build int) {
	certificate := c.path(c.expand("NAME/etc/kubernetes/pki/etcd/peer.crt"))
	old := readFile(c.T, certificate)
	upgrade := c.beginUpgrade(build, "--config /upgrade")
	c.restart()
	c.awaitOutput("the mirror pod",
		c.expand(fmt.Sprint("KUBECTL annotate --overwrite pod -n kube-system etcd-NAME kubernetes.io/config.hash=", build)))
	check(c.T, upgrade.Wait())
	if readFile(c.T, certificate) == old {
		c.Fatal("the certificate was not renewed")
	}
	c.expectBuilds(build, build)
}

func (c *controlPlane) restart() {
	c.etcd = c.startPod("etcd")
	c.awaitReady()
}

// putCopyBack does what an operator does with kubeadm's copy.
func (c *controlPlane) putCopyBack() {
	c.kill(c.etcd.ID())
	c.run(c.expand(`rm -r NAME/var/lib/etcd
		cp -r NAME/etc/kubernetes/tmp/kubeadm-backup-etcd-*/etcd NAME/var/lib/etcd`))
	c.restart()
}

// expectBuilds checks which upgrades have last written before and after their copy.
func (c *controlPlane) expectBuilds(before, after int) {
	c.Helper()
	c.expect(c.expand("ETCDCTL get before"), fmt.Sprint("kiloraft.", before))
	c.expect(c.expand("ETCDCTL get after"), fmt.Sprint("kiloraft.", after))
}

// TestKubeadmUpgrade upgrades the only member and one of three under load, and goes back.
func TestKubeadmUpgrade(t *testing.T) {
	reportVersion(t, "kubeadm version -o short")
	s := newShellWithEtcd(t)
	c := newControlPlane(s, 1)
	c.found()
	c.init("addon kube-proxy")
	s.run(`mkdir cp1/dev; touch cp1/dev/null; cp --parents $(type -P cp) $(ldd $(type -P cp) | grep -o '/[^ ]*') cp1`)
	const version = "apply: {kubernetesVersion: v1.34.3}\n"
	defaults, _, _ := strings.Cut(impatientUpgrade, "timeouts")
	s.write("cp1/upgrade", defaults+version)
	s.write("cp1/impatient", impatientUpgrade+version)
	s.start("load", c.expand("while sleep 0.05; do head -c 100000 /dev/urandom | ETCDCTL put load || true; done"))
	c.upgrade(2)

	failed := c.beginUpgrade(3, "--config /impatient") // and no pod starts
	_, err := failed.AwaitLog(5*time.Minute, "Etcd data rollback successful")
	check(t, err)
	c.restart()
	_, err = failed.AwaitLog(patience, "Etcd was rolled back and is now available")
	check(t, err)
	c.expectBuilds(3, 3) // kubeadm has put its copy into a subfolder, where no member looks
	c.putCopyBack()
	c.expectBuilds(3, 2)

	s.kill(c.apiserver.ID()) // its cache is ahead of the data
	c.startAPIServer()
	newControlPlane(s, 2).join()
	newControlPlane(s, 3).join()
	c.upgrade(4)
	if os.Getenv("APPS_CONTROL") == "" { // etcd does not rebuild a member
		c.putCopyBack()
		c.expectBuilds(4, 4)
		s.run("test -d cp1/var/lib/etcd/member/kiloraft.old")
		s.awaitOutput("three members", c.expand("echo [$(ETCDCTL member list | wc -l)]"), "[3]")
		c.expectMembers("cp1 cp2 cp3")
	}
}
