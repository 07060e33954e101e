package apps

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// kubelets stands in for the kubelets of all machines, in the namespace default. It runs the command of each scheduled
// pod as a process, probes it, and reports its status. A volume is a folder, whose path replaces the mount's in the
// arguments. A node listens on a loopback address of its own. Images, users and limits have no effect.
//
// It works only while the test waits in awaitPods or runPodsUntil.
type kubelets struct {
	shell
	api     *http.Client
	running map[string]*runningPod // by UID
}

type runningPod struct {
	process *subprocess.Process
	started time.Time
	status  string // as it was reported last
}

type pod struct {
	Metadata struct {
		Name, UID, DeletionTimestamp string
		Labels                       map[string]string
	}
	Spec struct {
		NodeName, RestartPolicy, ServiceAccountName string
		InitContainers, Containers                  []container
		Volumes                                     []volume
		SecurityContext                             struct{ RunAsUser int }
	}
}

type container struct {
	Image         string
	Command, Args []string
	Env           []struct {
		Name      string
		ValueFrom struct{ FieldRef struct{ FieldPath string } }
	}
	EnvFrom                       []struct{ SecretRef struct{ Name string } }
	VolumeMounts                  []struct{ Name, MountPath string }
	StartupProbe                  *probe
	LivenessProbe, ReadinessProbe *probe
	Ports                         []struct {
		Name          string
		ContainerPort int
	}
}

type probe struct {
	HTTPGet struct{ Scheme, Host, Port, Path string }
}

type volume struct {
	Name                  string
	PersistentVolumeClaim *struct{ ClaimName string }
	Projected             *struct{}
	Secret                *struct {
		SecretName string
		Items      []struct{ Key, Path string }
	}
}

const inDefault = "/api/v1/namespaces/default/"

// podAddress returns the IP address of a pod of the StatefulSet.
func podAddress(name string) string { return "127.0.1.1" + strings.TrimPrefix(name, "kiloraft-") }

func newKubelets(s shell) *kubelets {
	hosts := "127.0.0.1 localhost\n"
	for i := range machines {
		name := fmt.Sprint("kiloraft-", i)
		hosts += fmt.Sprintf("%s %s.kiloraft\n", podAddress(name), name)
	}
	s.write("hosts", hosts)
	s.run("mount --bind hosts /etc/hosts") // in the test's own mount namespace
	s.Cleanup(func() { s.run("umount --lazy /etc/hosts") })
	config, err := transport.TLSInfo{TrustedCAFile: s.path("pki/ca.crt"),
		CertFile: s.path(adminCertificate + ".crt"), KeyFile: s.path(adminCertificate + ".key")}.ClientConfig()
	check(s.T, err)
	api := &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: config}}
	return &kubelets{shell: s, api: api, running: map[string]*runningPod{}}
}

// call calls the API server, and reports whether the object exists.
func (k *kubelets) call(method, path, body string, answer any) (found bool) {
	k.Helper()
	request, err := http.NewRequest(method, "https://192.0.2.1:6443"+path, strings.NewReader(body))
	check(k.T, err)
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	response, err := k.api.Do(request)
	check(k.T, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	check(k.T, err)
	if response.StatusCode == http.StatusNotFound {
		return false
	}
	if response.StatusCode >= 300 {
		k.Fatalf("%s %s: %s", method, path, text)
	}
	if answer != nil {
		check(k.T, json.Unmarshal(text, answer))
	}
	return true
}

func (k *kubelets) secret(name string) map[string][]byte {
	k.Helper()
	var secret struct{ Data map[string][]byte }
	k.call(http.MethodGet, inDefault+"secrets/"+name, "", &secret)
	return secret.Data
}

func (k *kubelets) pods() []pod {
	var list struct{ Items []pod }
	k.call(http.MethodGet, inDefault+"pods", "", &list)
	return list.Items
}

// awaitPods runs the pods until a script succeeds and prints all phrases.
func (k *kubelets) awaitPods(script string, phrases ...string) {
	k.Helper()
	k.runPodsUntil(func() error { return k.prints(script, phrases...) })
}

func (k *kubelets) runPodsUntil(attempt func() error) {
	k.Helper()
	k.await("the pods", func() error {
		for _, p := range k.pods() {
			k.syncPod(p)
		}
		return attempt()
	})
}

func (k *kubelets) syncPod(p pod) {
	r, path := k.running[p.Metadata.UID], inDefault+"pods/"+p.Metadata.Name
	switch {
	case p.Metadata.DeletionTimestamp != "":
		if r != nil && r.process.Running() {
			check(k.T, r.process.Signal(syscall.SIGTERM))
			if !r.process.EndsWithin(time.Minute) {
				k.Fatalf("%s does not end within its grace period", p.Metadata.Name)
			}
		}
		k.call(http.MethodPatch, path+"/status", `{"status": {"phase": "Succeeded"}}`, nil)
		k.call(http.MethodDelete, path+"?gracePeriodSeconds=0", "", nil)
	case p.Spec.NodeName == "":
	case r == nil:
		k.startPod(p)
	case r.process.Running():
		c := p.Spec.Containers[0]
		ready := passes(p, c.ReadinessProbe)
		if ready && !passes(p, c.LivenessProbe) && passes(p, c.ReadinessProbe) {
			k.Fatalf("%s is ready, and fails its liveness probe", p.Metadata.Name)
		}
		k.report(p, "Running", ready)
	case p.Spec.RestartPolicy != "Never":
		k.report(p, "Running", false)
		if time.Since(r.started) > 3*time.Second {
			k.startPod(p)
		}
	case r.process.Wait() == nil:
		k.report(p, "Succeeded", false)
	default:
		k.report(p, "Failed", false)
	}
}

func (k *kubelets) report(p pod, phase string, ready bool) {
	condition := map[bool]string{true: "True", false: "False"}[ready]
	if r := k.running[p.Metadata.UID]; r.status != phase+condition {
		r.status = phase + condition
		k.call(http.MethodPatch, inDefault+"pods/"+p.Metadata.Name+"/status", fmt.Sprintf(
			`{"status": {"phase": %q, "conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
			phase, condition, time.Now().Format(time.RFC3339)), nil)
	}
}

// prober checks no certificate and has none, like a kubelet.
var prober = &http.Client{Timeout: 5 * time.Second,
	Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

func passes(p pod, probe *probe) bool {
	if probe == nil {
		return true
	}
	for _, port := range p.Spec.Containers[0].Ports {
		if get := probe.HTTPGet; port.Name == get.Port {
			host := cmp.Or(get.Host, podAddress(p.Metadata.Name))
			url := fmt.Sprint(get.Scheme, "://", host, ":", port.ContainerPort, get.Path)
			response, err := prober.Get(url)
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		}
	}
	return false
}

// startPod starts a pod, unless it has to wait for a secret.
func (k *kubelets) startPod(p pod) {
	folders := map[string]string{}
	for _, v := range p.Spec.Volumes {
		if v.Secret != nil && k.secret(v.Secret.SecretName) == nil {
			return
		}
		folders[v.Name] = k.mount(p, v)
	}
	for _, c := range p.Spec.InitContainers {
		k.run(k.command(p, c, folders))
	}
	process := k.start(p.Metadata.Name+".log", k.command(p, p.Spec.Containers[0], folders))
	k.running[p.Metadata.UID] = &runningPod{process: process, started: time.Now()}
}

// mount returns the folder of a volume.
func (k *kubelets) mount(p pod, v volume) string {
	dir := k.path(filepath.Join("volumes", p.Metadata.UID, v.Name))
	if c := v.PersistentVolumeClaim; c != nil {
		var claim struct{ Spec struct{ VolumeName string } }
		k.call(http.MethodGet, inDefault+"persistentvolumeclaims/"+c.ClaimName, "", &claim)
		dir = k.path(filepath.Join("volumes", claim.Spec.VolumeName))
	}
	check(k.T, os.MkdirAll(dir, 0o700))
	if v.Projected != nil {
		k.run(fmt.Sprintf("kubectl create token %s >%[2]s/token; cp pki/ca.crt %[2]s", p.Spec.ServiceAccountName, dir))
	}
	if v.Secret == nil {
		return dir
	}
	data := k.secret(v.Secret.SecretName)
	files := data
	if v.Secret.Items != nil {
		files = map[string][]byte{}
		for _, item := range v.Secret.Items {
			files[item.Path] = data[item.Key]
		}
	}
	for name, content := range files {
		check(k.T, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return dir
}

// command returns the script that runs a container.
func (k *kubelets) command(p pod, c container, folders map[string]string) string {
	script := "exec env HOME=/nonexistent KUBERNETES_SERVICE_HOST=192.0.2.1 KUBERNETES_SERVICE_PORT=6443"
	fields := map[string]string{"metadata.name": p.Metadata.Name, "spec.nodeName": p.Spec.NodeName}
	for key, value := range p.Metadata.Labels {
		fields["metadata.labels['"+key+"']"] = value
	}
	variables := map[string]string{}
	for _, from := range c.EnvFrom {
		for name, value := range k.secret(from.SecretRef.Name) {
			variables[name] = string(value)
		}
	}
	for _, e := range c.Env {
		variables[e.Name] = fields[e.ValueFrom.FieldRef.FieldPath]
	}
	for name, value := range variables {
		script += " " + shellQuote(name+"="+value)
	}
	if c.Command == nil {
		script += " kiloraft" // the image's entry point
	}
	pairs := []string{"0.0.0.0", podAddress(p.Metadata.Name)}
	for _, m := range c.VolumeMounts {
		pairs = append(pairs, "="+m.MountPath, "="+folders[m.Name], ">"+m.MountPath, ">"+folders[m.Name])
		if strings.HasPrefix(m.MountPath, "/var/run/") { // no argument names it, and the test has a /run of its own
			script = fmt.Sprintf("mkdir -p %[1]s; cp %[2]s/* %[1]s; %[3]s", m.MountPath, folders[m.Name], script)
		}
	}
	for _, arg := range slices.Concat(c.Command, c.Args) {
		script += " " + shellQuote(strings.NewReplacer(pairs...).Replace(expandVariables(arg, variables)))
	}
	return script
}

func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

var variableReference = regexp.MustCompile(`\$\$|\$\([^)]*\)`)

// expandVariables expands $(NAME) and $$ as a kubelet does.
func expandVariables(arg string, variables map[string]string) string {
	return variableReference.ReplaceAllStringFunc(arg, func(reference string) string {
		if reference == "$$" {
			return "$"
		}
		if value, ok := variables[reference[2:len(reference)-1]]; ok {
			return value
		}
		return reference
	})
}
