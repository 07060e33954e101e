package apps

import (
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	namespaces = callAPIServer + "/api/v1/namespaces"
	// onPageNodes is followed by a command for the nodes of the page.
	onPageNodes = "KILORAFT_CERTS_DIR=admin KILORAFT_ENDPOINTS=127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403 exec kiloraft "
)

// TestKubernetesDrill deletes a namespace, destroys all stores, and restores the second before the delete.
func TestKubernetesDrill(t *testing.T) {
	reportVersion(t, "kubeadm version -o short")
	c := cluster{shell: newShell(t), tls: true}
	c.startNodes(loneKubeadm + nodesFunction(t) + pageBlock(t, "kubeadm", 0))
	server := startAPIServer(c.shell, kubeadmClient)

	// Some objects are in the full backup, and others only in events.
	c.run(namespaces + ` -d '{"metadata":{"name":"shop"}}'`)
	server.createObjects("shop", "early")
	backup := c.start("backup.log", onPageNodes+"backup run --to backup")
	c.awaitRestorable("backup", server.newestVersion())
	server.createObjects("shop", "late")
	c.run(namespaces + `/shop/configmaps/early-1 -X PUT -d '{"metadata":{"name":"early-1"},"data":{"changed":"yes"}}'`)
	c.run(namespaces + "/shop/secrets/early-2 -X DELETE")
	want := server.objects("shop")

	c.awaitRestorable("backup", server.newestVersion())
	// The moment is a whole second, as people type it. The backup's clock has passed it before the accident begins.
	moment := time.Now().Truncate(time.Second).Add(time.Second)
	time.Sleep(time.Until(moment.Add(time.Second)))
	server.deleteNamespace("shop")
	server.createObjects("default", "after")
	lastSeen := server.newestVersion()
	c.awaitRestorable("backup", lastSeen)

	c.kill(backup.ID())
	c.destroyNodes()
	// The manual stops the server, because its next write would make the new cluster unfit for a restore. A pause keeps its cache.
	check(t, server.process.Signal(syscall.SIGSTOP))
	c.run("kiloraft backup verify --deep --from backup")
	c.startNodes(kubeadmNodes(t))
	t.Log(c.run(onPageNodes + "restore --from backup --time " + moment.Format(time.RFC3339)))
	restored := time.Now()
	check(t, server.process.Signal(syscall.SIGCONT))

	// The server's cache holds the lost past until the store ends the cache's watch.
	c.await("the restored objects", func() error {
		if err := c.prints(namespaces, `"name": "shop"`); err != nil {
			return err
		}
		if got := server.objects("shop"); !maps.Equal(got, want) {
			return fmt.Errorf("the namespace has\n%v, want\n%v", got, want)
		}
		return nil
	})
	t.Logf("kube-apiserver shows the restored objects after %v", time.Since(restored).Round(time.Second))
	c.expectFailure(namespaces+"/default/configmaps/after-1", "404")
	c.awaitOutput("the order to list again", fmt.Sprintf("%s/default/configmaps'?watch=true&timeoutSeconds=2&resourceVersion=%d'", namespaces, lastSeen),
		`"reason":"Expired"`, `"code":410`)
	server.storeAndWatch("restored")
	if version := server.newestVersion(); version <= lastSeen {
		t.Fatalf("the resourceVersion went back from %d to %d", lastSeen, version)
	}
}

// kubeadmNodes returns the page's lines that start nodes with kubeadm's certificates, without those that create certificates.
func kubeadmNodes(t *testing.T) string {
	var script strings.Builder
	for line := range strings.Lines(nodesFunction(t)) {
		if !strings.HasPrefix(line, "kiloraft cert ") {
			script.WriteString(line)
		}
	}
	for line := range strings.Lines(pageBlock(t, "kubeadm", 0)) {
		if strings.HasPrefix(line, "nodes ") {
			script.WriteString(line)
		}
	}
	return script.String()
}

// namespacedKinds are those of the drill's objects.
var namespacedKinds = []string{"configmaps", "secrets"}

// createObjects creates NAME-1 to NAME-3 of each kind.
func (s apiServer) createObjects(namespace, name string) {
	s.Helper()
	for _, kind := range namespacedKinds {
		for i := 1; i <= 3; i++ {
			s.run(fmt.Sprintf(`%s/%s/%s -d '{"metadata":{"name":"%s-%d"},"data":{"key":"dmFsdWU="}}'`, namespaces, namespace, kind, name, i))
		}
	}
}

// objectList is the answer to a list.
type objectList struct {
	Metadata struct{ ResourceVersion string }
	Items    []struct {
		Metadata struct{ Name, UID, ResourceVersion string }
		Data     map[string]string
	}
}

func (s apiServer) list(namespace, kind string) (list objectList) {
	s.Helper()
	check(s.T, json.Unmarshal([]byte(s.run(namespaces+"/"+namespace+"/"+kind)), &list))
	return list
}

// objects returns the UID, resourceVersion and data of a namespace's objects, by kind and name.
func (s apiServer) objects(namespace string) map[string]string {
	s.Helper()
	objects := map[string]string{}
	for _, kind := range namespacedKinds {
		for _, item := range s.list(namespace, kind).Items {
			objects[kind+"/"+item.Metadata.Name] = fmt.Sprint(item)
		}
	}
	return objects
}

// newestVersion returns the resourceVersion of a consistent list.
func (s apiServer) newestVersion() int64 {
	s.Helper()
	version, err := strconv.ParseInt(s.list("default", "configmaps").Metadata.ResourceVersion, 10, 64)
	check(s.T, err)
	return version
}

// deleteNamespace also does the work of kube-controller-manager, which does not run: it deletes the objects, and then the finalizer.
func (s apiServer) deleteNamespace(name string) {
	s.Helper()
	namespace := namespaces + "/" + name
	s.run(namespace + " -X DELETE")
	for _, kind := range namespacedKinds {
		s.run(namespace + "/" + kind + " -X DELETE")
	}
	s.run(fmt.Sprintf(`%s/finalize -X PUT -d '{"metadata":{"name":%q},"spec":{"finalizers":[]}}'`, namespace, name))
	s.expectFailure(namespace, "404")
}
