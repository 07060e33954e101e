package apps

import (
	"strings"
	"testing"
)

const (
	etcdManifest   = "/etc/kubernetes/manifests/etcd.yaml"
	kubeadmEtcdctl = "pki=/etc/kubernetes/pki/etcd; etcdctl --endpoints https://127.0.0.1:2379 --command-timeout 30s " +
		"--dial-timeout 10s --cacert $pki/ca.crt --cert $pki/healthcheck-client.crt --key $pki/healthcheck-client.key "
)

// bootNode boots a guest that is ready for kubeadm. The script prepare may call the function of images.sh.
func bootNode(t *testing.T, prepare string) *guest {
	g := bootGuest(t, machineScript(t, "images.sh")+prepare)
	g.pushImages()
	g.follow(installingPage, "Packages", 0)
	g.run(machineScript(t, "node.sh"))
	return g
}

// TestMachineKubelet switches the image of kubeadm's manifest under a kubelet alone, and within a memory limit.
func TestMachineKubelet(t *testing.T) {
	const status = `curl -fsS 127.0.0.1:10255/pods | grep -o '"containerStatuses".*'`
	g := bootNode(t, "")
	_, image := pushedImages(t)
	g.run(`kubeadm init phase certs all --config kubeadm.yaml; kubeadm init phase etcd local --config kubeadm.yaml
		sed -i 's/^    resources:/&\n      limits: {memory: 256Mi}/' ` + etcdManifest + `
		cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
staticPodPath: /etc/kubernetes/manifests
cgroupDriver: systemd
authentication: {webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
enableServer: false
address: 127.0.0.1
readOnlyPort: 10255
END
		systemd-run kubelet --config /root/kubelet.yaml`)
	g.awaitOutput("etcd's pod", status, `"ready":true`)
	g.run(kubeadmEtcdctl + "put colour green")

	g.follow(replacingPage, "kubeadm", 0, "has 1 key")
	g.follow(replacingPage, "kubeadm", 1)
	g.awaitOutput("Kiloraft's pod", status, image, `"ready":true`)
	g.expect(kubeadmEtcdctl+"get colour", "green")

	// The pod gets more data than it has memory.
	g.run(`echo "{\"key\": \"$(printf large | base64)\", \"value\": \"$(head -c 1M /dev/urandom | base64 -w0)\"}" >put`)
	for range 3 {
		g.run(`cd /etc/kubernetes/pki/etcd; curl -fsS --fail-early --parallel --parallel-max 4 -d @/root/put \
			--cacert ca.crt --cert peer.crt --key peer.key 'https://127.0.0.1:2379/v3/kv/put?n=[1-100]' >/dev/null`)
	}
	g.expect(`cd "/sys/fs/cgroup$(cut -d: -f3 /proc/$(pgrep -x etcd)/cgroup)"; cat memory.{max,events}`,
		"268435456", "oom_kill 0")
	g.awaitOutput("a pod that was never restarted", status, `"ready":true,"restartCount":0`)

	g.run("kill -9 $(pgrep -x etcd)")
	g.awaitOutput("the kubelet's restart", status, `"ready":true,"restartCount":1`)
	g.expect(kubeadmEtcdctl+"get large --keys-only -w fields", `"Version" : 300`)
}

// TestMachineKubernetes switches a cluster of `kubeadm init`, which has a Deployment.
func TestMachineKubernetes(t *testing.T) {
	const (
		ready = "kubectl get deployment app -o jsonpath=ready={.status.readyReplicas}"
		pods  = `kubectl get pods -o 'jsonpath={range .items[*]}{.metadata.uid} {.status.containerStatuses}{end}'`
	)
	g := bootNode(t, `cp "$(command -v kubectl)" root/usr/bin
		for name in kube-{apiserver,controller-manager,scheduler}; do image $name v1.34.3 "$(command -v $name)"; done`)
	g.run("kubeadm init --config kubeadm.yaml --skip-token-print; install -D /etc/kubernetes/admin.conf .kube/config")
	g.run("kubectl create deployment app --image registry.example.org/pause:3.10.1")
	g.awaitOutput("the Deployment on etcd", ready, "ready=1")
	first := g.run(pods)

	g.follow(replacingPage, "kubeadm", 0)
	g.follow(replacingPage, "kubeadm", 1)
	_, image := pushedImages(t)
	g.awaitOutput("Kiloraft's pod", blockOf(t, replacingPage, "kubeadm", 2), image+" ", "true")
	g.run("test -e /var/lib/etcd/member/snap/db.etcd")

	// sed stands in for the reader's editor.
	_, fields, _ := strings.Cut(blockOf(t, replacingPage, "kubeadm", 4), "local:\n")
	g.run("printf %s " + shellQuote(fields) + " | sed 's/^/    /' >fields\n" +
		`export SHELL=/bin/bash KUBE_EDITOR="sed -i '/^      local:/r fields'"` + "\n" + blockOf(t, replacingPage, "kubeadm", 3))
	g.expect("kubectl -n kube-system get configmap kubeadm-config -o jsonpath={.data.ClusterConfiguration} >edited.yaml\n"+
		"kubeadm config images list --config edited.yaml", image)

	g.run("kubectl scale deployment app --replicas 3")
	g.awaitOutput("the Deployment on Kiloraft", ready, "ready=3")
	g.expect(pods, first) // the same container, without a restart
	g.run("kubectl get pods -A; kiloraft status --wait --endpoints 192.0.2.1:2380 --certs-dir /etc/kubernetes/pki/etcd")
}
