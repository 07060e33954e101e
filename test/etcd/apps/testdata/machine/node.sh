# Prepares the guest for kubeadm, as Kubernetes' packages and its instructions do.
# kubeadm wants a default route. A dummy device drops all that it gets.
ip link add dummy type dummy; ip address add 192.0.2.1/24 dev dummy; ip link set dummy up
ip route add default dev dummy
sysctl net.ipv4.ip_forward=1

mkdir -p /etc/cni/net.d /etc/kubernetes/manifests
cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "bridge", "isGateway": true, "ipam": {"type": "host-local", "subnet": "198.51.100.0/24"}}]}
END
cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "registry.example.org/pause:3.10.1"
  cni = {bin_dir = "/usr/lib/cni"}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
  options = {SystemdCgroup = true}
END
systemctl start containerd
printf '%s\n' images/*.tar | xargs -P 2 -n 1 ctr -n k8s.io images import

cat >/etc/systemd/system/kubelet.service <<'END'
[Service]
Environment=GOGC=400
EnvironmentFile=/var/lib/kubelet/kubeadm-flags.env
ExecStart=/usr/bin/kubelet --kubeconfig /etc/kubernetes/kubelet.conf --config /var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS
Restart=always
RestartSec=10
END

# An emulated CPU is too slow for the probes and leases of Kubernetes' own programs. etcd's pod stays as kubeadm makes it.
mkdir patches
for name in kube-{apiserver,controller-manager,scheduler}; do
  echo "spec: {containers: [{name: $name, startupProbe: null, livenessProbe: null, readinessProbe: null}]}" >patches/$name.yaml
done
cat >kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
nodeRegistration: {taints: [], imagePullPolicy: Never}
skipPhases: [addon]
patches: {directory: /root/patches}
timeouts: {controlPlaneComponentHealthCheck: 8m, kubernetesAPICall: 3m}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.3
imageRepository: registry.example.org
encryptionAlgorithm: ECDSA-P256
controllerManager: {extraArgs: [{name: leader-elect, value: "false"}]}
scheduler: {extraArgs: [{name: leader-elect, value: "false"}]}
END
