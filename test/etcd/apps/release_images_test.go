package apps

import (
	"encoding/json"
	"encoding/pem"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

var (
	nodePodNames = []string{"kiloraft-0", "kiloraft-1", "kiloraft-2"}
	s3Variables  = []string{"AWS_ACCESS_KEY_ID=" + locationtest.AccessKey, "AWS_SECRET_ACCESS_KEY=" + locationtest.SecretKey}
)

// startS3WithTLS returns the URL of a server, and writes its certificate to the file s3.crt.
func startS3WithTLS(s shell) string {
	server := httptest.NewTLSServer(&locationtest.S3{})
	s.Cleanup(server.Close)
	s.write("s3.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	return server.URL
}

// trustS3 lets the server pass for a public one.
const trustS3 = "cat s3.crt >>bundle/rootfs/etc/ssl/certs/ca-certificates.crt"

// createSecrets makes a folder for each secret of the chart, with the owner and the mode that a kubelet gives it.
const createSecrets = `kiloraft cert create-ca --certs-dir ca
	kiloraft cert create-node '*.kiloraft' --ca-dir ca --certs-dir kiloraft-node
	kiloraft cert create-client ops --admin --ca-dir ca --certs-dir ops
	kiloraft cert create-client backup --admin --ca-dir ca --certs-dir kiloraft-backup
	openssl rand -hex 32 >backup.key; chmod 600 backup.key; cp backup.key kiloraft-backup
	chgrp -R 1000 kiloraft-*; chmod 750 kiloraft-*; chmod 440 kiloraft-*/*`

// chartPod returns the script that runs a pod of the chart.
func (i image) chartPod(p pod) string {
	c, name, volumes := p.Spec.Containers[0], p.Metadata.Name, mounts{}
	if user := p.Spec.SecurityContext.RunAsUser; c.Image != "kiloraft:"+i.tag || user != i.Process.User.UID {
		i.Fatalf("the pod wants %s as user %d, and the image is %s with %+v", c.Image, user, i.tag, i.Process)
	}
	for _, m := range c.VolumeMounts {
		volumes[m.MountPath] = "volumes/" + name + "/" + m.Name
		i.run("install -d -m 2770 -g 1000 " + volumes[m.MountPath])
		for _, v := range p.Spec.Volumes {
			if v.Name == m.Name && v.Secret != nil {
				volumes[m.MountPath] = v.Secret.SecretName
			}
		}
	}
	command := []string{i.Process.Args[0]}
	for _, arg := range c.Args {
		arg = expandVariables(arg, map[string]string{"POD_NAME": name, "ZONE": ""})
		command = append(command, strings.ReplaceAll(arg, "0.0.0.0", podAddress(name)))
	}
	return i.script(volumes, s3Variables, command...)
}

// startNodePods returns when the pods of a StatefulSet are ready.
func (i image) startNodePods(p pod, count int) (processes []*subprocess.Process) {
	for _, p.Metadata.Name = range nodePodNames[:count] {
		processes = append(processes, i.start(p.Metadata.Name+".log", i.chartPod(p)))
	}
	for _, p.Metadata.Name = range nodePodNames[:count] {
		i.awaitProbes(p)
	}
	return processes
}

// terminate stops a process as a supervisor does. It must exit with 0.
func (s shell) terminate(p *subprocess.Process) {
	s.Helper()
	check(s.T, p.Signal(syscall.SIGTERM))
	check(s.T, p.Wait())
}

// TestImage runs the chart's nodes and its backup, loses all volumes, and runs its restore.
func TestImage(t *testing.T) {
	s := newShell(t)
	i, s3 := unpackImage(s, "kiloraft"), startS3WithTLS(s)
	generated := func(file, kind string) pod {
		text := readFile(t, projectPath(t, "docs/deploy/"+file))
		return podOf(t, strings.ReplaceAll(text, "https://s3.example.org", s3), kind)
	}
	s.expect(i.script(nil, nil, i.Process.Args...), "Usage:")
	s.expectFailure(i.exec(nil, "kiloraft cert create-ca --certs-dir /tmp/ca"), "read-only")
	s.expect("cd bundle/rootfs; stat -c '%n %u %a' data tmp", "data 1000 700", "tmp 0 1777")
	s.expect("openssl storeutl -noout -text -certs bundle/rootfs/etc/ssl/certs/*", "Amazon Root CA 1", "ISRG Root X1")
	repository := "s3://backups/production-1 --s3-endpoint " + s3
	list := strings.Fields("kiloraft backup list --timeout 2s --from " + repository)
	s.expectFailure(i.script(nil, s3Variables, list...), "certificate")
	s.run(trustS3 + "\n" + createSecrets)

	processes := i.startNodePods(generated("kubernetes.yaml", "StatefulSet"), 3)
	processes = append(processes, s.start("backup.log", i.chartPod(generated("kubernetes-backup.yaml", "Deployment"))))
	var put struct{ Revision int64 }
	check(t, json.Unmarshal([]byte(s.run("kiloraft kv put hello world -o json"+asOps)), &put))
	s.write("credentials", "[default]\n"+strings.ToLower(strings.Join(s3Variables, "\n")))
	s.awaitRestorable(repository+" --key-file backup.key --s3-credentials-file credentials --s3-ca-file s3.crt",
		put.Revision)
	s.terminate(processes[0])
	for _, p := range processes {
		s.kill(p.ID())
	}

	s.run("rm -r volumes")
	i.startNodePods(generated("kubernetes.yaml", "StatefulSet"), 3)
	s.run(i.chartPod(generated("kubernetes-restore.yaml", "Job")))
	s.expect("kiloraft kv get hello"+asOps, "world")
}

func TestPackagedChart(t *testing.T) {
	reportVersion(t, "helm version --short")
	s, chart := newShell(t), released(t, "*.tgz")
	copyChart(s)
	s.run("helm lint --strict " + chart + `
		render() { helm template kiloraft "$1" --set monitoring.enabled=true,backup.to=s3://a/b; }
		diff <(render docs/deploy) <(render ` + chart + ")\n" + createSecrets)
	one := podOf(t, s.run("helm template kiloraft --set replicas=1 "+chart), "StatefulSet")
	unpackImage(s, "kiloraft").startNodePods(one, 1)
	s.run("kiloraft kv put hello world" + asOps)
}

// TestEtcdImage runs the image's own command, and the health check of a Compose file.
func TestEtcdImage(t *testing.T) {
	s := newShell(t)
	i, volumes := unpackImage(s, "kiloraft-etcd"), mounts{"/var/lib/etcd": "data"}
	member := s.start("etcd.log", i.script(volumes, nil, i.Process.Args...))
	s.awaitOutput("the member", i.exec(volumes, "etcdctl endpoint health"), "is healthy")
	s.run(i.exec(volumes, "etcdctl put hello world"))
	s.run(i.exec(volumes, "etcdctl snapshot save snapshot.db"))
	s.terminate(member)

	s.run(i.exec(volumes, "etcdutl snapshot restore snapshot.db --data-dir restored"))
	s.start("etcd.log", i.script(volumes, []string{"ETCD_DATA_DIR=restored"}, i.Process.Args...))
	s.awaitOutput("the restored key", i.exec(volumes, "etcdctl get hello"), "world")
	version, _, _ := strings.Cut(i.tag, "-")
	s.expect(i.exec(nil, "etcd --version"), "etcd Version: "+version)
}

// TestEtcdImageUnderKubeadm switches the image of kubeadm's manifest, and follows the runbook for a snapshot.
func TestEtcdImageUnderKubeadm(t *testing.T) {
	reportVersion(t, "kubeadm version -o short")
	s := newShell(t)
	i, machine := unpackImage(s, "kiloraft-etcd"), newControlPlane(s, 1)
	s.run("sed -i 's/imageTag: .*/imageTag: " + i.tag + "/' cp1/init")
	machine.init("etcd local")
	p, volumes := podOf(t, readFile(t, s.path("cp1/etc/kubernetes/manifests/etcd.yaml")), "Pod"), mounts{}
	for _, m := range p.Spec.Containers[0].VolumeMounts {
		volumes[m.MountPath] = "cp1" + m.MountPath
	}
	const pki = "/etc/kubernetes/pki/etcd"
	etcdctl := func(args string) string {
		return i.exec(volumes, "etcdctl --cacert "+pki+"/ca.crt --cert "+pki+"/peer.crt --key "+pki+"/peer.key "+args)
	}
	startPod := func() *subprocess.Process {
		member := s.start("kiloraft.log", i.script(volumes, nil, p.Spec.Containers[0].Command...))
		s.awaitProbes(p)
		return member
	}

	etcd := machine.startPod("etcd")
	s.awaitProbes(p)
	s.run(etcdctl("put by etcd"))
	s.awaitOutput("etcd's next commit", i.script(volumes, nil, append(p.Spec.Containers[0].Command, "--check")...), "has 1 key")
	check(t, etcd.Signal(syscall.SIGTERM))
	_ = etcd.Wait() // it ends by the signal

	member := startPod()
	s.run("test -e cp1/var/lib/etcd/member/snap/db.etcd")
	s.expect(etcdctl("get by"), "etcd")
	s.run(etcdctl("put by kiloraft"))
	s.run(etcdctl("snapshot save /var/lib/etcd/snapshot.db"))
	backup := "kiloraft backup run --once --endpoints 192.0.2.1:2380 --certs-dir " + pki +
		" --to s3://backups/a --s3-endpoint " + startS3WithTLS(s)
	s.run(trustS3)
	s.expect(i.script(volumes, s3Variables, strings.Fields(backup)...), "backed up 1 key")
	s.run(etcdctl("del by"))
	s.terminate(member)

	s.run(i.exec(volumes, "etcdutl snapshot restore /var/lib/etcd/snapshot.db --data-dir /var/lib/etcd/restored"))
	volumes["/var/lib/etcd"] += "/restored"
	startPod()
	s.expect(etcdctl("get by"), "kiloraft")
}
