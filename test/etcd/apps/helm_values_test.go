package apps

import (
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// copyChart puts the chart where the commands of the manual find it.
func copyChart(s shell) {
	check(s.T, os.CopyFS(s.path("docs/deploy"), os.DirFS("../../../docs/deploy")))
}

// TestHelmValues needs no Kubernetes.
func TestHelmValues(t *testing.T) {
	reportVersion(t, "helm version --short")
	s := newShell(t)
	copyChart(s)
	const render = "helm template kiloraft docs/deploy --kube-version 1.34.0 "
	for flags, phrase := range map[string]string{
		"--set replica=5":                                     "replica",
		"--set replicas=2":                                    "replicas",
		"--set memory=1G":                                     "memory",
		"--set memory=null":                                   "memory",
		"--set memory=255MiB":                                 "at least 256MiB",
		"--set cpu=fast":                                      "cpu",
		"--set storage.size=100GiB":                           "size",
		"--set image.tag=latest":                              "a tag of its own",
		"--set-string zones.required=false":                   "required",
		"--set zones.required=true,replicas=4":                "set zones.lookupImage",
		"--set extraArgs={--store=/tmp}":                      "remove --store",
		"--set extraArgs={verbose}":                           "extraArgs",
		"--set backup.to=/backups":                            "s3://",
		"--set backup.keep=7":                                 "keep",
		"--set restore.enabled=true":                          "set backup.to",
		"--set 'restore.time=10m ago'":                        "a time like",
		"--set monitoring.job=etcd":                           "job",
		"--set certificates.issuerKind=Vault":                 "ClusterIssuer",
		"--set monitoring.enabled=true,monitoring.labels.a=1": "labels",
	} {
		s.expectFailure(render+flags, phrase)
	}
	s.expectFailure("helm template a.b docs/deploy", "another release name")
	s.expect("helm template db docs/deploy", "--advertise=$(POD_NAME).db-kiloraft:7400")
	s.expect(render+"--set storeKeySecret=my-keys", "--store-key-file=/store-key/keys", `secretName: "my-keys"`)
	s.expect(render+"--set memory=256MiB", "--memory=256MiB", "limits: {memory: 768Mi}")
	s.expect(render+"--set zones.required=true,replicas=4 --kube-version 1.35.0-eks-1", "DoNotSchedule\n")
	s.expect("helm package docs/deploy && helm template db kiloraft-*.tgz --set monitoring.enabled=true",
		"KiloraftNodeIsDown", `"uid": "kiloraft"`)

	// Whatever a value has, it arrives as it is, in one argument.
	const text = "a b\" '$(POD_NAME) $$ {{ .Values }} #:\n- c"
	values, err := yaml.Marshal(map[string]any{
		"extraArgs": []string{"--audit-log=" + text}, "priorityClassName": text, "cpu": 0.5,
		"image":          map[string]any{"repository": text, "tag": text, "pullSecrets": []string{text}},
		"storage":        map[string]any{"className": text},
		"zones":          map[string]any{"lookupImage": text},
		"podAnnotations": map[string]any{"a": text},
		"nodeSelector":   map[string]any{"a": text},
		"tolerations":    []any{map[string]any{"key": text}},
		"certificates":   map[string]any{"issuer": text, "extraDnsNames": []string{text}},
		"monitoring":     map[string]any{"enabled": true, "labels": map[string]any{"a": text}},
		"restore":        map[string]any{"enabled": true, "time": "2026-03-01T14:05:00Z", "chain": text},
		"backup":         map[string]any{"to": "s3://a/b", "region": text, "serviceAccount": text},
	})
	check(t, err)
	s.write("values.yaml", string(values))
	s.run("helm lint --strict docs/deploy")
	podName := map[string]string{"POD_NAME": "kiloraft-0"}
	for template, want := range map[string]string{
		"statefulset": "--audit-log=", "backup": "--s3-region=", "restore": "--chain=",
	} {
		var object struct {
			Spec struct {
				Template struct {
					Spec struct{ Containers []struct{ Args []string } }
				}
			}
		}
		check(t, yaml.Unmarshal([]byte(s.run(render+"-f values.yaml -s templates/"+template+".yaml")), &object))
		args := object.Spec.Template.Spec.Containers[0].Args
		if !slices.ContainsFunc(args, func(arg string) bool { return expandVariables(arg, podName) == want+text }) {
			t.Errorf("%s has the arguments:\n%s", template, strings.Join(args, "\n"))
		}
	}
}
