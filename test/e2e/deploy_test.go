package e2e

import (
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

const deployDir = "../../docs/deploy/"

// podOwner has the fields of a StatefulSet, a Deployment or a Job that tests check.
type podOwner struct {
	Kind string
	Spec struct {
		Replicas int
		Template struct {
			Metadata struct{ Labels struct{ App string } }
			Spec     struct {
				SecurityContext struct {
					RunAsUser           int    `yaml:"runAsUser"`
					FSGroup             int    `yaml:"fsGroup"`
					FSGroupChangePolicy string `yaml:"fsGroupChangePolicy"`
				} `yaml:"securityContext"`
				Containers []struct {
					Image           string
					ImagePullPolicy string `yaml:"imagePullPolicy"`
					Args            []string
					Resources       struct{ Requests, Limits struct{ Memory string } }
					VolumeMounts    []volumeMount `yaml:"volumeMounts"`
				}
				Volumes []struct {
					Name   string
					Secret struct {
						DefaultMode int `yaml:"defaultMode"`
					}
				}
			}
		}
	}
}

type volumeMount struct {
	Name      string
	MountPath string `yaml:"mountPath"`
}

func readStatefulSet(t *testing.T) podOwner { return readPodOwner(t, "kubernetes.yaml", "StatefulSet") }

func readPodOwner(t *testing.T, file, kind string) podOwner {
	t.Helper()
	documents := yaml.NewDecoder(strings.NewReader(readFile(t, deployDir+file)))
	for {
		var w podOwner
		if err := documents.Decode(&w); err != nil {
			t.Fatalf("%s has no %s: %v", file, kind, err)
		}
		if w.Kind == kind {
			return w
		}
	}
}

// manifestHosts returns the hosts for which the manifest's comment creates the nodes' certificate.
func manifestHosts(t *testing.T) []string {
	t.Helper()
	found := regexp.MustCompile(`(?s)kiloraft cert create-node (.*?) --`).FindStringSubmatch(readFile(t, deployDir+"kubernetes.yaml"))
	if found == nil {
		t.Fatal("the manifest creates no certificate")
	}
	return strings.Fields(strings.NewReplacer("'", "", "\\\n#", "").Replace(found[1]))
}

func TestManifestsCertificateCoversEveryPod(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	createCerts(t, "create-ca", "--certs-dir", dir)
	createCerts(t, append([]string{"create-node", "--certs-dir", dir}, manifestHosts(t)...)...)
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "node.crt"), filepath.Join(dir, "node.key"))
	if err != nil {
		t.Fatal(err)
	}
	// The last three are for clients: the service, a pod from another namespace, and a forwarded port.
	for _, host := range []string{"kiloraft-0.kiloraft", "kiloraft-3.kiloraft", "kiloraft-99.kiloraft", "kiloraft", "kiloraft-3.kiloraft.default.svc", "127.0.0.1"} {
		if err := pair.Leaf.VerifyHostname(host); err != nil {
			t.Error(err)
		}
	}
}

func TestManifestsPod(t *testing.T) {
	pod := readStatefulSet(t).Spec.Template.Spec
	c := pod.Containers[0]
	if !regexp.MustCompile(`:\d+\.\d+\.\d+$`).MatchString(c.Image) || c.ImagePullPolicy != "IfNotPresent" {
		t.Errorf("image %s with the policy %q: a restart may change the binary, or wait for a registry", c.Image, c.ImagePullPolicy)
	}
	if !strings.Contains(readFile(t, deployDir+"Dockerfile"), " -t "+c.Image+" ") {
		t.Errorf("the Dockerfile's command does not build %s", c.Image)
	}
	if s := pod.SecurityContext; s.RunAsUser == 0 || s.FSGroup == 0 || s.FSGroupChangePolicy != "OnRootMismatch" {
		t.Errorf("%+v: the node cannot read its key, or each start changes the mode of all its files", s)
	}
	if v := pod.Volumes[0]; v.Name != "certs" || v.Secret.DefaultMode != 0o440 {
		t.Errorf("%+v: the node refuses its key", v)
	}
	if r := c.Resources; r.Limits.Memory == "" || r.Requests.Memory != r.Limits.Memory {
		t.Errorf("%+v: the node plans for its limit, and a pod above its request is evicted first", r)
	}
	if !slices.ContainsFunc(c.VolumeMounts, func(m volumeMount) bool { return m.MountPath == "/tmp" }) {
		t.Error("`import etcd` has no /tmp to write to")
	}
}

// The image begins empty, and its user can create nothing in /.
func TestImageHasFoldersToWriteTo(t *testing.T) {
	build, image, _ := strings.Cut(readFile(t, deployDir+"Dockerfile"), "FROM scratch")
	if !strings.Contains(build, "install -d -m 1777 /image/tmp") || !strings.Contains(image, "COPY --from=build /image/ /\n") {
		t.Error("the image has no /tmp")
	}
	if !strings.Contains(build, "install -d -m 0700 /volume/data") || !strings.Contains(image, "--chown=1000:1000 /volume/ /\n") || !strings.Contains(image, "USER 1000:1000") {
		t.Error("a new volume at /data does not belong to the image's user")
	}
}

// readUnit returns the settings of a unit, by names like Service.User.
func readUnit(t *testing.T, file string) map[string]string {
	settings, section := map[string]string{}, ""
	for line := range strings.Lines(strings.ReplaceAll(readFile(t, deployDir+file), "\\\n", "")) {
		if name, value, found := strings.Cut(strings.TrimSpace(line), "="); found && name[0] != '#' {
			settings[section+"."+name] = value
		} else if line[0] == '[' {
			section = strings.Trim(name, "[]")
		}
	}
	return settings
}

// readVariables returns the variables of an environment file.
func readVariables(t *testing.T, file string) map[string]string {
	variables := map[string]string{}
	for line := range strings.Lines(readFile(t, deployDir+file)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		variables[name] = value
	}
	return variables
}

func TestUnitAlwaysRestarts(t *testing.T) {
	t.Parallel()
	if unit := readUnit(t, "kiloraft.service"); unit["Unit.StartLimitIntervalSec"] != "0" || unit["Service.Restart"] != "always" {
		t.Errorf("systemd gives up on a node that ends repeatedly: %v", unit)
	}
}

// Nodes found a cluster only if each one's --advertise is literally in --join. A machine's host name seldom is.
func TestUnitAdvertisesAnAddressOfJoin(t *testing.T) {
	unit := readUnit(t, "kiloraft.service")
	if start := unit["Service.ExecStart"]; strings.Contains(start, "%") || strings.Contains(start, "--advertise") || unit["Service.EnvironmentFile"] != "/etc/default/kiloraft" {
		t.Fatalf("the address does not come from the machine's own file: %v", unit)
	}
	variables := readVariables(t, "kiloraft.env")
	if join := strings.Split(variables["KILORAFT_JOIN"], ","); len(join) < 3 || !slices.Contains(join, variables["KILORAFT_ADVERTISE"]) {
		t.Errorf("these nodes found no cluster: %v", variables)
	}
}

// systemd ignores a setting that is misspelled or in the wrong section.
func TestSystemdAcceptsTheUnit(t *testing.T) {
	t.Parallel()
	cputest.NeedTool(t, "systemd-analyze")
	for _, unit := range []string{"kiloraft.service", "kiloraft-backup.service"} {
		path := filepath.Join(t.TempDir(), unit)
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(readFile(t, deployDir+unit), "/usr/local/bin/kiloraft", binaryPath)), 0o644); err != nil {
			t.Fatal(err)
		}
		// It also reports on the machine's own units, and its exit code is 0 after most findings.
		if out, _ := exec.Command("systemd-analyze", "verify", path).CombinedOutput(); strings.Contains(string(out), unit+":") {
			t.Errorf("%s", out)
		}
	}
}
