package apps

// These programs start etcd themselves, and get Kiloraft under that name; see docs/etcd/replacing.md.

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// newShellWithEtcd returns a shell whose bin/etcd is Kiloraft, or else the control.
func newShellWithEtcd(t *testing.T) shell {
	s := newShell(t)
	check(t, os.Symlink(cmp.Or(os.Getenv("APPS_CONTROL"), os.Getenv("KILORAFT")), s.path("bin/etcd")))
	return s
}

// controlPlane is a machine of kubeadm: a folder into which that changes its root, and an address.
type controlPlane struct {
	shell
	number          int
	etcd, apiserver *subprocess.Process
}

const controlPlaneConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {name: NAME, criSocket: "unix:///none"}
localAPIEndpoint: {advertiseAddress: ADDRESS}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.3
controlPlaneEndpoint: 192.0.2.1:6443
encryptionAlgorithm: ECDSA-P256
etcd:
  local:
    imageTag: 3.7.5-kiloraft.1
    peerCertSANs: [192.0.2.1, 192.0.2.2, 192.0.2.3] # on one host, a call comes from the address that it goes to
apiServer:
  extraArgs:
  - {name: etcd-servers, value: "https://192.0.2.1:2379,https://192.0.2.2:2379,https://192.0.2.3:2379"}
  - {name: disable-admission-plugins, value: ServiceAccount}
`

const joinConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
nodeRegistration: {name: NAME, criSocket: "unix:///none"}
controlPlane: {localAPIEndpoint: {advertiseAddress: ADDRESS}}
discovery: {file: {kubeConfigPath: /etc/kubernetes/admin.conf}}
`

// expand fills in the machine's name, which is also its folder, and its address.
func (c *controlPlane) expand(text string) string {
	return strings.NewReplacer("NAME", fmt.Sprint("cp", c.number), "ADDRESS", fmt.Sprint("192.0.2.", c.number),
		"KUBEADM", fmt.Sprint("kubeadm --rootfs $PWD/cp", c.number),
		"KUBECTL", "kubectl --kubeconfig cp1/etc/kubernetes/super-admin.conf",
		"ETCDCTL", fmt.Sprintf("etcdctl --endpoints https://192.0.2.%d:2379 --cacert %[2]s/etcd/ca.crt "+
			"--cert %[2]s/apiserver-etcd-client.crt --key %[2]s/apiserver-etcd-client.key",
			c.number, "cp1/etc/kubernetes/pki"),
	).Replace(text)
}

func newControlPlane(s shell, number int) *controlPlane {
	c := &controlPlane{shell: s, number: number}
	s.run(c.expand(`ip address replace ADDRESS/32 dev lo
		mkdir -p NAME/etc/kubernetes/pki NAME/proc/net NAME/tmp
		printf 'Iface\tDestination\tGateway\nlo\t00000000\t010200C0\n' >NAME/proc/net/route`))
	s.write(c.expand("NAME/init"), c.expand(controlPlaneConfig))
	s.write(c.expand("NAME/join"), c.expand(joinConfig))
	if number > 1 {
		s.run(c.expand(`cd cp1; cp --parents etc/kubernetes/pki/{ca,sa,front-proxy-ca,etcd/ca}.* ../NAME`))
	}
	c.init("certs all", "kubeconfig all", "control-plane all")
	return c
}

func (c *controlPlane) init(phases ...string) {
	for _, phase := range phases {
		c.run(c.expand("KUBEADM init phase " + phase + " --config /init"))
	}
}

var podCommand = regexp.MustCompile(`(?m)^    - (--.*)$`)

// startPod runs the command of a static pod, as a kubelet would, with the machine's folder and loopback address.
func (c *controlPlane) startPod(program string) *subprocess.Process {
	manifest := c.expand("NAME/etc/kubernetes/manifests/" + program + ".yaml")
	c.awaitOutput("the manifest", "cat "+manifest, "status:")
	command := "exec " + program
	own := strings.NewReplacer("=/", "="+c.path(c.expand("NAME"))+"/",
		"127.0.0.1:", fmt.Sprintf("127.0.0.%d:", c.number))
	for _, flag := range podCommand.FindAllStringSubmatch(readFile(c.T, c.path(manifest)), -1) {
		command += " '" + own.Replace(flag[1]) + "'"
	}
	return c.start(c.expand(program+"-NAME.log"), command)
}

func (c *controlPlane) awaitReady() {
	c.awaitOutput("etcd's readiness", fmt.Sprintf("curl -fsS http://127.0.0.%d:2381/readyz", c.number), "ok")
}

// register creates the node and the mirror pods, from which kubeadm learns the members.
func (c *controlPlane) register() {
	c.run(c.expand(`for pod in etcd kube-apiserver kube-controller-manager kube-scheduler; do
			sed "s/^  name: $pod$/&-NAME/; /^spec:/a\  nodeName: NAME" \
				NAME/etc/kubernetes/manifests/$pod.yaml | KUBECTL create -f -
			KUBECTL patch pod -n kube-system $pod-NAME --subresource status -p '{"status": {"phase": "Running"}}'
		done
		echo '{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "NAME",
			"labels": {"node-role.kubernetes.io/control-plane": ""},
			"annotations": {"kubeadm.alpha.kubernetes.io/cri-socket": "unix:///none"}}}' | KUBECTL create -f -`))
}

func (c *controlPlane) expectMembers(names string) {
	c.Helper()
	c.expect(c.expand(`echo "[$(ETCDCTL member list | grep 'false$' | cut -d, -f3 | sort | xargs)]"`), "["+names+"]")
}

func (c *controlPlane) startAPIServer() {
	c.apiserver = c.startPod("kube-apiserver")
	c.awaitOutput("kube-apiserver", c.expand("KUBECTL get --raw /readyz"), "ok")
}

func (c *controlPlane) found() {
	c.init("etcd local")
	c.etcd = c.startPod("etcd")
	c.awaitReady()
	c.startAPIServer()
	c.register()
	c.init("upload-config all", "bootstrap-token")
}

func (c *controlPlane) join() {
	join := c.start("join.log", c.expand("KUBEADM join phase etcd-join --config /join"))
	c.etcd = c.startPod("etcd")
	check(c.T, join.Wait())
	c.awaitReady()
	c.register()
}

// TestKubeadmStacked goes from one member to three, and back to one. The founder leaves first.
func TestKubeadmStacked(t *testing.T) {
	reportVersion(t, "kubeadm version -o short")
	s := newShellWithEtcd(t)
	all := []*controlPlane{newControlPlane(s, 1), newControlPlane(s, 2), newControlPlane(s, 3)}
	first, last := all[0], all[2]
	first.found()
	all[1].join()
	last.join()
	last.expectMembers("cp1 cp2 cp3")
	s.expectCleanDoctor("--certs-dir cp1/etc/kubernetes/pki/etcd --endpoints 192.0.2.1:2380")
	for i, c := range all[:2] {
		s.run(c.expand("KUBEADM reset phase remove-etcd-member"))
		s.kill(c.etcd.ID())
		last.expectMembers([]string{"cp2 cp3", "cp3"}[i])
		s.awaitOutput("kube-apiserver",
			c.expand("KUBECTL delete pod -n kube-system etcd-NAME --force --ignore-not-found"))
	}
	s.kill(last.etcd.ID())
	last.startPod("etcd")
	last.awaitReady()
	s.expect(last.expand("ETCDCTL get --prefix --keys-only /registry/minions/"), "cp1", "cp2", "cp3")
}

// TestKwokctl restores a snapshot, for which kwokctl runs etcdutl on the data directory.
func TestKwokctl(t *testing.T) {
	reportVersion(t, "kwokctl --version")
	s := newShellWithEtcd(t)
	config := "apiVersion: config.kwok.x-k8s.io/v1alpha1\nkind: KwokctlConfiguration\noptions:\n" +
		"  runtime: binary\n  kubeVersion: v1.34.3\n"
	for option, program := range map[string]string{"etcd": "etcd", "etcdctl": "etcdctl", "etcdutl": "etcdutl",
		"kubectl": "kubectl", "kubeApiserver": "kube-apiserver", "kubeControllerManager": "kube-controller-manager",
		"kubeScheduler": "kube-scheduler", "kwokController": "kwok"} {
		config += fmt.Sprintf("  %sBinary: %s", option, s.run("realpath $(type -P "+program+")"))
	}
	s.write("config", config)
	defer func() { _, _ = s.try("cp .kwok/clusters/kwok/logs/etcd.log .; kwokctl delete cluster") }()
	s.run("kwokctl create cluster --config config --extra-args kube-apiserver=advertise-address=192.0.2.1")
	s.awaitOutput("kube-apiserver", "kubectl get --raw /readyz", "ok")
	s.run("kwokctl scale node --replicas 5; kubectl create deployment web --image none --replicas 30")
	s.awaitOutput("the pods", "kubectl get deployment web", "30/30")
	s.run("kwokctl snapshot save --path $PWD/snapshot; kubectl create configmap later")
	s.run("kwokctl snapshot restore --path $PWD/snapshot")
	s.awaitOutput("the restored pods", "kubectl get deployment web", "30/30")
	s.expectFailure("kubectl get configmap later", "not found")
}

// TestEnvtest runs the test of ../kubernetes/envtest.
func TestEnvtest(t *testing.T) {
	s := newShellWithEtcd(t)
	s.expect("TEST_ASSET_ETCD=$PWD/bin/etcd TEST_ASSET_KUBE_APISERVER=$(type -P kube-apiserver) envtest.test", "PASS")
}

// TestSystemdUnit starts etcd as Debian's unit does: with two variables, and a socket for the notification.
func TestSystemdUnit(t *testing.T) {
	s := newShellWithEtcd(t)
	socket, err := net.ListenPacket("unixgram", s.path("notify"))
	check(t, err)
	defer socket.Close()
	s.start("etcd.log", "NOTIFY_SOCKET=$PWD/notify ETCD_NAME=host ETCD_DATA_DIR=$PWD/default exec etcd")
	check(t, socket.SetDeadline(time.Now().Add(patience)))
	message := make([]byte, 100)
	if n, _, err := socket.ReadFrom(message); string(message[:n]) != "READY=1" {
		t.Fatalf("the notification is %q: %v", message[:n], err)
	}
	s.expect(`curl -fsS localhost:2379/v3/kv/put -d '{"key": "YQ=="}'`, "revision")
	if os.Getenv("APPS_CONTROL") == "" {
		s.expect("kiloraft status --endpoints localhost:2380 --certs-dir default/member", "healthy")
	}
}
