package apps

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func projectPath(t *testing.T, name string) string {
	path, err := filepath.Abs(filepath.Join("../../..", name))
	check(t, err)
	return path
}

// released returns the quoted path of the file of `make release` that matches a pattern. ARCH is this machine's.
func released(t *testing.T, pattern string) string {
	t.Helper()
	found, _ := filepath.Glob(projectPath(t, "bin/release/"+strings.ReplaceAll(pattern, "ARCH", runtime.GOARCH)))
	if len(found) != 1 {
		t.Fatalf("%s matches %q", pattern, found)
	}
	return shellQuote(found[0])
}

// image is an image that umoci has unpacked into bundle/rootfs. It stands in for a container engine.
type image struct {
	shell
	tag     string
	Process struct {
		User      struct{ UID, GID int }
		Args, Env []string
		Cwd       string
	}
}

func unpackImage(s shell, product string) image {
	archive := released(s.T, product+"-[0-9]*-linux-ARCH.oci.tar")
	i := image{shell: s, tag: strings.TrimSpace(s.run("mkdir oci; tar xf " + archive + " -C oci; umoci ls --layout oci"))}
	s.run("umoci unpack --image oci:" + i.tag + " bundle")
	check(s.T, json.Unmarshal([]byte(readFile(s.T, s.path("bundle/config.json"))), &i))
	hosts := "127.0.0.1 localhost\n"
	for _, name := range nodePodNames {
		hosts += fmt.Sprintf("%s %s.kiloraft\n", podAddress(name), name)
	}
	s.write("hosts", hosts)
	s.run("install -m 0644 hosts bundle/rootfs/etc; mount --bind hosts /etc/hosts") // in the test's mount namespace
	s.Cleanup(func() { s.run("umount --lazy /etc/hosts") })
	return i
}

// mounts has the test's folders by their paths in a container.
type mounts map[string]string

// script returns a script that runs a command in the image's root, as its user, with its variables and the given ones.
// Only the mounts can be written.
func (i image) script(volumes mounts, variables []string, command ...string) string {
	script := "root=bundle/rootfs; mount --bind $root $root\n"
	bind := func(source, target string) {
		script += fmt.Sprintf("mkdir -p %[1]s $root%[2]s; mount --rbind %[1]s $root%[2]s\n", source, target)
	}
	bind("/proc", "/proc")
	for target, source := range volumes {
		bind(source, target)
	}
	p := i.Process
	script += "mount -o remount,bind,ro $root\n" + fmt.Sprintf(
		"exec env -i %s $(command -v unshare) --root $root --wd %s --setuid %d --setgid %d %s",
		shellWords(slices.Concat(p.Env, variables)), p.Cwd, p.User.UID, p.User.GID, shellWords(command))
	return "exec unshare --mount sh -ec " + shellQuote(script)
}

// exec is script for a command line without quotes.
func (i image) exec(volumes mounts, line string) string {
	return i.script(volumes, nil, strings.Fields(line)...)
}

func shellWords(words []string) (line string) {
	for _, word := range words {
		line += " " + shellQuote(word)
	}
	return line
}

// podOf returns the pod, or the template of pods, of the first object of a kind.
func podOf(t *testing.T, manifests, kind string) (p pod) {
	t.Helper()
	var object map[string]any
	for documents := yaml.NewDecoder(strings.NewReader(manifests)); object["kind"] != kind; {
		object = nil
		check(t, documents.Decode(&object))
	}
	text, err := json.Marshal(cmp.Or(object["spec"].(map[string]any)["template"], any(object)))
	check(t, err)
	check(t, json.Unmarshal(text, &p))
	return p
}

// awaitProbes returns when a pod has passed all its probes.
func (s shell) awaitProbes(p pod) {
	s.Helper()
	c := p.Spec.Containers[0]
	if c.LivenessProbe == nil || c.ReadinessProbe == nil {
		s.Fatalf("%s lacks a probe", p.Metadata.Name)
	}
	for _, probe := range []*probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		s.await("a probe", func() error {
			if !passes(p, probe) {
				return fmt.Errorf("%s fails %+v", p.Metadata.Name, probe)
			}
			return nil
		})
	}
}
