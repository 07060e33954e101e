package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/input"
)

// checkCommandLine fails unless the binary knows the command and its flags, and reads their values.
func checkCommandLine(t *testing.T, args []string) {
	t.Helper()
	if o := run(t, "", append(slices.Clone(args), "--help")...); o.Code != 0 || !strings.Contains(o.Stdout, "Usage:\n  kiloraft "+args[0]+" ") {
		t.Errorf("%q: exit code %d: %s", args, o.Code, o.Stderr)
	}
}

// flagValue returns the value of --name=value among args.
func flagValue(args []string, name string) string {
	for _, arg := range args {
		if value, found := strings.CutPrefix(arg, "--"+name+"="); found {
			return value
		}
	}
	return ""
}

func TestBackupManifests(t *testing.T) {
	node := readStatefulSet(t).Spec.Template
	backup, restore := readPodOwner(t, "kubernetes-backup.yaml", "Deployment"), readPodOwner(t, "kubernetes-restore.yaml", "Job")
	if backup.Spec.Replicas != 2 {
		t.Errorf("%d replicas: one backs up, and one stands by", backup.Spec.Replicas)
	}
	for _, w := range []podOwner{backup, restore} {
		pod := w.Spec.Template.Spec
		c := pod.Containers[0]
		checkCommandLine(t, c.Args)
		if w.Spec.Template.Metadata.Labels.App == node.Metadata.Labels.App {
			t.Errorf("%s: the nodes' service and disruption budget select its pods", w.Kind)
		}
		if want := node.Spec.Containers[0]; c.Image != want.Image || flagValue(c.Args, "endpoints") != flagValue(want.Args, "join") {
			t.Errorf("%s: %s with %q does not fit the nodes", w.Kind, c.Image, c.Args)
		}
		if pod.SecurityContext.FSGroup == 0 || pod.Volumes[0].Secret.DefaultMode != 0o440 || flagValue(c.Args, "certs-dir") != c.VolumeMounts[0].MountPath {
			t.Errorf("%s: the process cannot read its secrets", w.Kind)
		}
		if limit, err := input.ParseSize(c.Resources.Limits.Memory); err != nil || limit < 512<<20 || c.Resources.Requests.Memory != c.Resources.Limits.Memory {
			t.Errorf("%s: %+v: the process may take 512 MiB, and a pod above its request is evicted first", w.Kind, c.Resources)
		}
	}
	writer, reader := backup.Spec.Template.Spec.Containers[0], restore.Spec.Template.Spec.Containers[0]
	for written, read := range map[string]string{"to": "from", "key-file": "key-file", "s3-endpoint": "s3-endpoint"} {
		if value := flagValue(writer.Args, written); value == "" || value != flagValue(reader.Args, read) {
			t.Errorf("the Job's --%s is not the Deployment's --%s", read, written)
		}
	}
	if !slices.ContainsFunc(reader.VolumeMounts, func(m volumeMount) bool { return m.MountPath == flagValue(reader.Args, "temp-dir") }) {
		t.Error("the Job cannot write to its --temp-dir")
	}
}

func TestBackupUnit(t *testing.T) {
	unit := readUnit(t, "kiloraft-backup.service")
	if unit["Unit.StartLimitIntervalSec"] != "0" || unit["Service.Restart"] != "on-failure" {
		t.Errorf("systemd gives up on a backup that fails repeatedly, or undoes `backup stop`: %v", unit)
	}
	args := strings.Fields(unit["Service.ExecStart"])[1:]
	withVariables := run(t, "", "backup", "run", "--help").Stdout
	withVariables = withVariables[strings.LastIndex(withVariables, "\n\n"):] + " --endpoints"
	for name, value := range readVariables(t, "kiloraft-backup.env") {
		if rest, found := strings.CutPrefix(name, "KILORAFT_"); found {
			flag := "--" + strings.ToLower(strings.ReplaceAll(rest, "_", "-"))
			if args = append(args, flag+"="+value); !strings.Contains(withVariables, flag) {
				t.Errorf("`backup run` ignores %s", name)
			}
		}
	}
	checkCommandLine(t, args)
	if flagValue(args, "to") == "" {
		t.Errorf("%q names no location", args)
	}
}
