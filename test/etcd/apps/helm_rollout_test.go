package apps

import (
	"fmt"
	"maps"
	"syscall"
	"testing"

	"github.com/kiloraft/kiloraft/test/releases/history"
)

// TestHelmFromOnePod grows a release of one pod, and then takes that pod's volume away.
func TestHelmFromOnePod(t *testing.T) {
	r := release{kubelets: startKubernetes(t)}
	r.run(`helm() { command helm "$@" --set replicas=1; }` + "\n" + blockOf(t, helmPage, "Install", 0))
	r.awaitReady(1)
	r.run("kiloraft kv put hello world" + asOps)
	r.run(upgradeRelease + "--set replicas=3")
	r.awaitNodes(3)
	r.expect("kiloraft status --wait --nodes 3"+asOps, "any 1 node")

	r.running[r.nodePods()["kiloraft-0"]].process.Kill()
	r.run("rm -r volumes/$(kubectl get pvc data-kiloraft-0 -o jsonpath={.spec.volumeName})/store")
	r.awaitPods("kiloraft kv get hello --certs-dir ops --endpoints kiloraft-0.kiloraft:7400 --timeout 1s", "world")
}

// TestHelmWhileAPodIsDown begins with the chart of the last release. No change of it stops a second pod.
func TestHelmWhileAPodIsDown(t *testing.T) {
	r := release{kubelets: startKubernetes(t)}
	r.run(fmt.Sprintf("mv docs today; git -C %s archive %s docs/deploy | tar x --no-same-owner",
		shellQuote(projectPath(t, ".")), history.Releases[len(history.Releases)-1]))
	r.run(blockOf(t, helmPage, "Install", 0))
	r.run("rm -r docs; mv today docs")
	r.awaitReady(3)
	r.run("kiloraft kv put hello world" + asOps)

	const patch = `kubectl -n default patch statefulset kiloraft -p '{"spec":{"updateStrategy":{"type":"%s","rollingUpdate":%s}}}'`
	r.whileFirstPodIsDown(func() {
		r.expectFailure(upgradeRelease, fmt.Sprintf(patch, "OnDelete", "null"))
		r.run(fmt.Sprintf(patch, "OnDelete", "null"))
		r.run(upgradeRelease + "--set rolloutGuard=true,logFormat=json")
	})
	r.run(fmt.Sprintf(patch, "RollingUpdate", `{"partition":0}`))
	r.awaitNodes(3)
	r.switchGuardOffAndOn("")

	r.whileFirstPodIsDown(func() {
		r.expectFailure(upgradeRelease+"--set memory=2GiB", "kiloraft-0 is not ready")
		r.run(upgradeRelease + "--set monitoring.enabled=true") // restarts no pod
		r.run("kubectl rollout restart statefulset kiloraft")
		r.awaitPods("kubectl get events --field-selector reason=FailedDelete", "could cost the majority")
	})
	r.awaitNodes(3)

	r.run("kubectl scale statefulset kiloraft --replicas 1")
	r.awaitPods("kubectl get events --field-selector reason=FailedDelete", "still has votes")
	r.run("kiloraft kv put still served" + asOps)

	r.run("kubectl scale statefulset kiloraft --replicas 3")
	r.awaitNodes(3)
	r.switchGuardOffAndOn("kubectl delete validatingadmissionpolicybinding kiloraft.default.keep-watching")
	r.whileFirstPodIsDown(func() {
		r.run("kubectl rollout restart statefulset kiloraft")
		r.awaitPods("kubectl get events --field-selector reason=FailedDelete", "an outdated copy")
	})
	r.uninstall()
}

// switchGuardOffAndOn runs a script while the guard is off. kube-apiserver looks for changed policies once a second.
func (r release) switchGuardOffAndOn(script string) {
	r.run(upgradeRelease + "--set rolloutGuard=false\n" + script + "\nsleep 3")
	r.run("helm rollback kiloraft; sleep 3")
}

// whileFirstPodIsDown runs changes, which must leave all pods as they are.
func (r release) whileFirstPodIsDown(changes func()) {
	r.Helper()
	const ready = "kubectl get statefulset kiloraft -o jsonpath=ready={.status.readyReplicas}"
	before := r.nodePods()
	first := r.running[before["kiloraft-0"]].process
	check(r.T, first.Signal(syscall.SIGSTOP))
	r.awaitPods(ready, "ready=2")
	changes()
	r.awaitPods("kiloraft kv put while down --certs-dir ops --endpoints kiloraft-1.kiloraft:7400")
	if !maps.Equal(before, r.nodePods()) {
		r.Fatal("a second pod was stopped")
	}
	check(r.T, first.Signal(syscall.SIGCONT))
	r.awaitPods(ready, "ready=3")
}
