package e2e

import (
	"context"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestKubernetesManifest runs the command line of docs/deploy/kubernetes.yaml in three pods, whose
// names resolve late. They create one cluster.
func TestKubernetesManifest(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	dir := t.TempDir()
	createCerts(t, "create-ca", "--certs-dir", filepath.Join(dir, "ca"))
	createCerts(t, append([]string{"create-node", "--certs-dir", filepath.Join(dir, "certs"), "--ca-dir", filepath.Join(dir, "ca")}, manifestHosts(t)...)...)
	createCerts(t, "create-client", "app", "--certs-dir", filepath.Join(dir, "client"), "--ca-dir", filepath.Join(dir, "ca"))
	args := []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "testdata/statefulset.sh", binaryPath, dir}
	args = append(args, readStatefulSet(t).Spec.Template.Spec.Containers[0].Args...)
	cputest.NeedTool(t, "ip")
	if out, err := exec.Command("unshare", "--net", "--mount", "ip", "link", "add", "x", "type", "bridge").CombinedOutput(); err != nil {
		t.Skipf("network namespaces cannot be made here (it takes root): %v: %s", err, out) //lacking: network namespaces
	}
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.Output()
	var status struct {
		Healthy bool
		Nodes   int
	}
	if err == nil {
		decodeJSON(t, string(out), &status)
		expectCleanDoctor(t, readFile(t, filepath.Join(dir, "doctor")))
	}
	if err != nil || !status.Healthy || status.Nodes != 3 {
		t.Errorf("%v: %s", err, out)
		for _, log := range []string{"log0", "log1", "log2"} {
			t.Logf("%s:\n%s", log, subprocess.Tail(filepath.Join(dir, log), 15))
		}
	}
}
