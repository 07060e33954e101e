package apps

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location/locationtest"
)

const (
	helmPage         = "../../../docs/operating/helm.md"
	adminCertificate = "pki/apiserver-kubelet-client"
	// machines has the zone of each machine. A scheduler that ignores zones is likely to take two of zone a.
	machines = "aaabc"

	upgradeRelease = "helm upgrade kiloraft docs/deploy --reset-then-reuse-values "
	asOps          = " --certs-dir ops --endpoints kiloraft-0.kiloraft:7400,kiloraft-1.kiloraft:7400"
)

// release is the chart in a Kubernetes whose kubelets the test plays.
type release struct {
	*kubelets
	s3 string // the endpoint
}

// TestHelm takes a release through its life. Each step continues the last.
func TestHelm(t *testing.T) {
	reportVersion(t, "helm version --short")
	s3 := httptest.NewServer(&locationtest.S3{})
	t.Cleanup(s3.Close)
	r := release{startKubernetes(t), s3.URL}
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"install", r.install}, {"backup and monitoring", r.addBackupAndMonitoring}, {"eviction and crash", r.disrupt},
		{"rolling upgrade", r.lookUpZones}, {"scaling", r.scale}, {"reinstall", r.reinstall}, {"restore", r.restore},
		{"manifests", r.adoptManifests},
	} {
		began := time.Now()
		step.run()
		t.Logf("%s: %v", step.name, time.Since(began).Round(time.Second))
	}
}

// startKubernetes starts a control plane with machines, volumes, and the kinds of cert-manager and the Prometheus
// Operator. These kinds have no schema.
func startKubernetes(t *testing.T) *kubelets {
	s := startWithKubeadm(t)
	copyChart(s)
	s.run(fmt.Sprintf(`openssl req -x509 -key %[1]s.key -out %[1]s.crt -subj /O=system:masters/CN=admin \
			-CA pki/ca.crt -CAkey pki/ca.key -addext basicConstraints=CA:false
		kubectl config set-cluster test --server https://192.0.2.1:6443 --certificate-authority pki/ca.crt
		kubectl config set-credentials test --client-certificate %[1]s.crt --client-key %[1]s.key
		kubectl config set-context test --cluster test --user test
		kubectl config use-context test`, adminCertificate))
	startAPIServer(s, kubeadmClient, "--authorization-mode=RBAC", "--disable-admission-plugins=TaintNodesByCondition")
	const flags = " --kubeconfig .kube/config --leader-elect=false --secure-port=0"
	s.start("scheduler.log", "exec kube-scheduler"+flags)
	s.start("controllers.log", "exec kube-controller-manager"+flags+" --use-service-account-credentials "+
		"--controllers=statefulset,deployment,replicaset,"+
		"job,disruption,serviceaccount,garbagecollector,persistentvolume-binder,pvc-protection")
	var objects string
	for i, zone := range machines {
		objects += fmt.Sprintf(`---
{apiVersion: v1, kind: Node, status: {allocatable: {cpu: 8, memory: 32Gi, pods: 10}},
  metadata: {name: m%[1]d, labels: {kubernetes.io/hostname: m%[1]d, topology.kubernetes.io/zone: %[2]c}}}
`, i, zone)
	}
	for i := range 10 {
		objects += fmt.Sprintf(`---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: v%d},
  spec: {capacity: {storage: 1Ti}, accessModes: [ReadWriteOnce], hostPath: {path: /unused}}}
`, i)
	}
	for kind, group := range map[string]string{
		"Certificate":    "cert-manager.io",
		"ServiceMonitor": "monitoring.coreos.com",
		"PrometheusRule": "monitoring.coreos.com",
	} {
		objects += fmt.Sprintf(`---
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: %[1]s.%[2]s},
  spec: {group: %[2]s, scope: Namespaced, names: {plural: %[1]s, kind: %[3]s}, versions: [{name: v1, served: true,
    storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}
`, strings.ToLower(kind)+"s", group, kind)
	}
	s.write("objects.yaml", objects)
	s.run("kubectl create -f objects.yaml")
	s.run("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
	return newKubelets(s)
}

// awaitNodes returns when the StatefulSet has that many pods, which are current and ready, and they have the key.
func (r release) awaitNodes(count int) {
	r.Helper()
	r.awaitReady(count)
	r.expect("kiloraft kv get hello"+asOps, "world")
}

func (r release) awaitReady(count int) {
	r.Helper()
	r.runPodsUntil(func() error {
		var set struct {
			Metadata struct{ Generation int }
			Status   struct{ ObservedGeneration, Replicas, UpdatedReplicas, ReadyReplicas int }
		}
		r.call(http.MethodGet, "/apis/apps/v1/namespaces/default/statefulsets/kiloraft", "", &set)
		s := set.Status
		if s.ObservedGeneration != set.Metadata.Generation ||
			s.Replicas != count || s.UpdatedReplicas != count || s.ReadyReplicas != count {
			return fmt.Errorf("the StatefulSet has %+v", set)
		}
		return nil
	})
}

// nodePods returns the UIDs of the first three pods, by their names.
func (r release) nodePods() map[string]string {
	uids := map[string]string{}
	for _, p := range r.pods() {
		if p.Metadata.Labels["app"] == "kiloraft" && p.Metadata.Name < "kiloraft-3" {
			uids[p.Metadata.Name] = p.Metadata.UID
		}
	}
	return uids
}

// upgradeInPlace runs an upgrade that must restart no node.
func (r release) upgradeInPlace(script string, count int) {
	r.Helper()
	before := r.nodePods()
	r.run(script)
	r.awaitNodes(count)
	if !maps.Equal(before, r.nodePods()) {
		r.Fatalf("nodes were restarted by:\n%s", script)
	}
}

func (r release) install() {
	r.expect("helm install kiloraft docs/deploy --dry-run=server", "The secret kiloraft-node is missing")
	if notes := r.run(blockOf(r.T, helmPage, "Install", 0)); strings.Contains(notes, "is missing") {
		r.Fatal(notes)
	}
	r.awaitReady(3)
	r.run("kiloraft kv put hello world" + asOps)
	r.expectCleanDoctor(asOps)
}

func (r release) addBackupAndMonitoring() {
	r.write("s3.env", "AWS_ACCESS_KEY_ID="+locationtest.AccessKey+
		"\nAWS_SECRET_ACCESS_KEY="+locationtest.SecretKey)
	commands := blockOf(r.T, helmPage, "Backup and monitoring", 0)
	r.upgradeInPlace(strings.ReplaceAll(commands, "https://s3.example.org", r.s3), 3)
	r.awaitPods("kiloraft status"+asOps, "restorable up to")
	r.scrape()
	r.expect("kubectl get prometheusrule kiloraft -o jsonpath={.spec.groups[0].rules[0]}", "{{ $labels.job }}")
	r.run(`kubectl get configmap kiloraft-dashboard -o jsonpath='{.data.kiloraft\.json}' |
		cmp docs/deploy/grafana-dashboard.json`)
}

// scrape gets the metrics as the ServiceMonitor says.
func (r release) scrape() {
	type key struct{ Name, Key string }
	var monitor struct {
		Spec struct {
			Endpoints []struct {
				TLSConfig struct {
					ServerName string
					CA, Cert   struct{ Secret key }
					KeySecret  key
				}
			}
		}
	}
	r.call(http.MethodGet, "/apis/monitoring.coreos.com/v1/namespaces/default/servicemonitors/kiloraft", "", &monitor)
	config := monitor.Spec.Endpoints[0].TLSConfig
	command := fmt.Sprintf("curl -fsS https://%[1]s:7401/metrics --resolve %[1]s:7401:%s",
		config.ServerName, podAddress("kiloraft-0"))
	for flag, k := range map[string]key{"cacert": config.CA.Secret, "cert": config.Cert.Secret, "key": config.KeySecret} {
		r.write("scrape."+flag, string(r.secret(k.Name)[k.Key]))
		command += fmt.Sprintf(" --%[1]s scrape.%[1]s", flag)
	}
	r.expect(command, "kiloraft_leaders")
}

func (r release) disrupt() {
	const evict = `echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "kiloraft-%[1]d"}}' |
		kubectl create --raw ` + inDefault + "pods/kiloraft-%[1]d/eviction -f -"
	r.awaitPods(fmt.Sprintf(evict, 0))
	r.expectFailure(fmt.Sprintf(evict, 1), "disruption budget")
	r.awaitPods("kubectl get pod kiloraft-0 -o jsonpath={.metadata.uid} | grep -v " + r.nodePods()["kiloraft-0"])
	r.awaitNodes(3)

	r.running[r.nodePods()["kiloraft-1"]].process.Kill()
	r.run("kiloraft kv put during crash" + asOps)
	r.awaitPods("kiloraft kv get during --certs-dir ops --endpoints kiloraft-1.kiloraft:7400 --timeout 1s", "crash")
	r.awaitNodes(3)
}

// lookUpZones restarts all nodes while a client writes.
func (r release) lookUpZones() {
	r.write("values.yaml", `{logFormat: json, memory: 256MiB, zones: {required: true, lookupImage: "kubectl:1"},
		extraArgs: ["--listen-client-urls=https://0.0.0.0:2379",
			--cert-file=/certs/node.crt, --key-file=/certs/node.key]}`)
	writer := r.start("writer.log", "until [ -e enough ]; do kiloraft kv put during upgrade"+asOps+"; sleep 0.5; done")
	r.run(upgradeRelease + "-f values.yaml")
	r.awaitNodes(3)
	r.write("enough", "")
	check(r.T, writer.Wait())
	r.awaitPods("kiloraft status"+asOps, "zone=a", "zone=b", "zone=c")
	r.expect("cat kiloraft-0.log", `"locality":"zone=`)
	r.run("curl -fsS --cacert ca/ca.crt https://kiloraft:2379/version --resolve kiloraft:2379:" +
		podAddress("kiloraft-0"))
}

func (r release) scale() {
	r.upgradeInPlace(upgradeRelease+"--set replicas=4", 4)
	r.expectFailure(upgradeRelease+"--set replicas=3", "kiloraft-3 still serves")
	r.run("kiloraft node decommission 4 --timeout 100s" + asOps)
	r.awaitPods("kubectl get statefulset kiloraft -o jsonpath=ready={.status.readyReplicas}", "ready=3")
	r.upgradeInPlace(upgradeRelease+"--set replicas=3", 3)
	r.run("kubectl delete pvc data-kiloraft-3 --wait=false")

	// The way to larger volumes, of which this Kubernetes lacks only the growing.
	r.run("kubectl delete statefulset kiloraft --cascade=orphan")
	r.upgradeInPlace(upgradeRelease+"--set storage.size=200Gi", 3)
}

func (r release) uninstall() {
	r.run("helm get values kiloraft -o yaml >values.yaml; helm uninstall kiloraft")
	r.awaitPods("kubectl get pods", "No resources")
}

func (r release) reinstall() {
	r.uninstall()
	r.run("helm install kiloraft docs/deploy -f values.yaml")
	r.awaitNodes(3)
}

// restore loses the cluster. The new one has the certificates of an issuer.
func (r release) restore() {
	var put struct{ Revision int64 }
	check(r.T, json.Unmarshal([]byte(r.run("kiloraft kv put last write -o json"+asOps)), &put))
	r.run(`(echo [default]; tr A-Z a-z <s3.env) >credentials`)
	r.awaitRestorable("s3://backups/production-1 --key-file backup/backup.key --s3-credentials-file credentials "+
		"--s3-endpoint "+r.s3, put.Revision)
	r.uninstall()
	r.run(`kubectl delete pvc --all
		kubectl delete secret kiloraft-node kiloraft-prometheus kiloraft-backup
		kubectl create secret generic kiloraft-backup --from-file=backup/backup.key
		helm install kiloraft docs/deploy -f values.yaml --set restore.enabled=true,certificates.issuer=ca`)
	r.issueCertificates()
	r.run("cp kiloraft-ops-tls/tls.crt ops/client.ops.crt; cp kiloraft-ops-tls/tls.key ops/client.ops.key")
	r.awaitPods("kubectl get job kiloraft-restore", "Complete")
	r.awaitReady(3)
	r.upgradeInPlace(upgradeRelease+"--set restore.enabled=false", 3)
	r.expect("kiloraft kv get last"+asOps, "write")
	r.awaitPods("kiloraft status"+asOps, "restorable up to")
	r.scrape()
}

// issueCertificates does what cert-manager does for each Certificate.
func (r release) issueCertificates() {
	var list struct {
		Items []struct {
			Spec struct {
				SecretName, CommonName              string
				URIs, DNSNames, IPAddresses, Usages []string
			}
		}
	}
	r.call(http.MethodGet, "/apis/cert-manager.io/v1/namespaces/default/certificates", "", &list)
	for _, item := range list.Items {
		c := item.Spec
		var names []string
		for kind, values := range map[string][]string{"URI:": c.URIs, "DNS:": c.DNSNames, "IP:": c.IPAddresses} {
			for _, value := range values {
				names = append(names, kind+value)
			}
		}
		usages := strings.NewReplacer("digital signature,", "", " auth", "Auth").Replace(strings.Join(c.Usages, ","))
		r.run(fmt.Sprintf(`mkdir %[1]s; cp ca/ca.crt %[1]s
			openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout %[1]s/tls.key \
				-out %[1]s/tls.crt -subj /CN=%[2]s -days 90 -CA ca/ca.crt -CAkey ca/ca.key \
				-addext basicConstraints=CA:false -addext 'subjectAltName=%[3]s' -addext extendedKeyUsage=%[4]s
			kubectl create secret generic %[1]s --from-file=%[1]s`,
			c.SecretName, c.CommonName, strings.Join(names, ","), usages))
	}
}

// adoptManifests applies the generated manifests where no pod runs, and hands them to Helm.
func (r release) adoptManifests() {
	r.run(`kubectl create namespace plain
		for file in docs/deploy/kubernetes*.yaml; do kubectl apply -n plain -f $file; done
		helm install kiloraft docs/deploy -n plain --take-ownership --server-side=false
		helm upgrade kiloraft docs/deploy -n plain --set memory=2GiB`)
}
