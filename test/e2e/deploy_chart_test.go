package e2e

import (
	"crypto/sha256"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// generatedMarker ends the comment at the head of a manifest. That comment is written by hand.
const generatedMarker = "# Generated from the chart by `make manifests`. Checksum: "

const exampleBackup = "--set backup.to=s3://backups/production-1,backup.endpoint=https://s3.example.org"

// manifestFlags has the flags of `helm template` for each manifest.
var manifestFlags = map[string]string{
	"kubernetes.yaml": "-s templates/service.yaml -s templates/disruption-budget.yaml -s templates/statefulset.yaml",

	"kubernetes-backup.yaml":  "-s templates/backup.yaml " + exampleBackup,
	"kubernetes-restore.yaml": "-s templates/restore.yaml --set restore.enabled=true " + exampleBackup,
	"kubernetes-monitoring.yaml": "-s templates/service-monitor.yaml " +
		"--set monitoring.enabled=true,monitoring.job=kiloraft",
}

// TestManifestsAreCurrent fails if the chart or a manifest has changed since the manifest was generated. It compares a
// checksum of both, and so needs helm only to generate them, with -update.
func TestManifestsAreCurrent(t *testing.T) {
	chart := readFile(t, deployDir+"Chart.yaml") + readFile(t, deployDir+"values.yaml")
	templates, _ := filepath.Glob(deployDir + "templates/*")
	for _, template := range templates {
		chart += readFile(t, template)
	}
	for file, flags := range manifestFlags {
		text := readFile(t, deployDir+file)
		head, rest, _ := strings.Cut(text, generatedMarker)
		_, objects, _ := strings.Cut(rest, "\n")
		if *update {
			objects = renderChart(t, flags)
		}
		sum := sha256.Sum256([]byte(chart + flags + objects))
		want := fmt.Sprintf("%s%s%x\n%s", head, generatedMarker, sum[:6], objects)
		if *update {
			writeFile(t, deployDir+file, want)
		} else if text != want {
			t.Errorf("%s is not what the chart generates; change only the chart, and run `make manifests`", file)
		}
	}
}

func renderChart(t *testing.T, flags string) string {
	args := append([]string{"template", "kiloraft", deployDir, "--namespace=default"}, strings.Fields(flags)...)
	if _, err := exec.LookPath("helm"); err != nil {
		t.Fatal("helm is not in PATH; `make etcd-apps APPS=helm-values` installs one into APPS_CACHE")
	}
	o := subprocess.Run(exec.Command("helm", args...))
	if o.Code != 0 {
		t.Fatalf("helm %s: %s", strings.Join(args, " "), o.Stderr)
	}
	// Helm's versions differ in their empty lines.
	objects := regexp.MustCompile(`(?m)^(# Source: .*)?\n`).ReplaceAllString(o.Stdout, "")
	return strings.TrimPrefix(objects, "---\n")
}
