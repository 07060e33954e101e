package apps

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	kubeadmCA     = "pki/etcd/ca"
	kubeadmClient = "pki/apiserver-etcd-client"
)

// loneKubeadm hides other programs from kubeadm, which would call systemctl and modprobe.
const loneKubeadm = `kubeadm() { PATH=/nonexistent "$(type -P kubeadm)" "$@"; }` + "\n"

// startWithKubeadm starts nodes with kubeadm's certificates.
func startWithKubeadm(t *testing.T) shell {
	s := newShell(t)
	s.run(loneKubeadm + nodesFunction(t) + pageBlock(t, "kubeadm", 0))
	return s
}

func TestKubeadm(t *testing.T) {
	reportVersion(t, "kubeadm version -o short")
	t.Run("insecure", func(t *testing.T) {
		c := startInsecure(t)
		certificates := regexp.MustCompile(`(?m)^(kubeadm init|nodes| +(ca|cert|key)File:) .*\n`)
		c.run(loneKubeadm + certificates.ReplaceAllString(c.settings("kubeadm"), ""))
		preflight(c.shell)
	})
	t.Run("certificates", func(t *testing.T) {
		s := startWithKubeadm(t)
		preflight(s)
		client := s.connectAs(kubeadmClient, kubeadmCA)
		server := startAPIServer(s, kubeadmClient)
		server.storeAndWatch("before")
		s.expectKeys(client, "/registry/configmaps/default/before")

		s.addUser(client, user{name: "kube-apiserver-etcd-client", role: "root"})
		s.addUser(client, user{name: "root", role: "root"})
		s.must(client.AuthEnable(s.ctx()))
		preflight(s)
		server.storeAndWatch("after")
		s.expectCleanDoctor("--certs-dir admin --endpoints 127.0.0.1:7401")
	})
	t.Run("tracing", spansJoinThoseOfTheAPIServer)
}

var preflightError = regexp.MustCompile(`\[ERROR ([^\]]+)\]`)

// preflight runs kubeadm's preflight twice: to learn which checks this machine fails, and with those ignored.
// A dry run makes all checks, and pulls no images.
func preflight(s shell) {
	s.Helper()
	command := loneKubeadm + "export KUBEADM_INIT_DRYRUN_DIR=$PWD\n" + strings.TrimSpace(pageBlock(s.T, "kubeadm", 1)) + " --dry-run -v 1"
	output, _ := s.try(command)
	for _, m := range preflightError.FindAllStringSubmatch(output, -1) {
		if !strings.Contains(strings.ToLower(m[1]), "etcd") {
			command += " --ignore-preflight-errors=" + m[1]
		}
	}
	s.expect(command, "validating the external etcd version")
}

// apiServer is a kube-apiserver with kubeadm's certificates.
type apiServer struct {
	shell
	process *subprocess.Process
}

// callAPIServer is followed by a path.
const callAPIServer = "curl -fsS -m 60 --cacert pki/ca.crt --cert pki/apiserver-kubelet-client.crt --key pki/apiserver-kubelet-client.key " +
	"-H 'Content-Type: application/json' https://192.0.2.1:6443"

// startAPIServer starts a kube-apiserver that presents CERTIFICATE.crt to the nodes.
func startAPIServer(s shell, certificate string, flags ...string) apiServer {
	s.Helper()
	return startAPIServerOn(s, endpoints, certificate, flags...)
}

func startAPIServerOn(s shell, endpoints []string, certificate string, flags ...string) apiServer {
	s.Helper()
	process := s.start("apiserver.log", fmt.Sprintf(`exec kube-apiserver \
		--etcd-servers=https://%s --etcd-cafile=%s.crt --etcd-certfile=%[3]s.crt --etcd-keyfile=%[3]s.key \
		--advertise-address=192.0.2.1 --service-cluster-ip-range=10.96.0.0/12 \
		--client-ca-file=pki/ca.crt --tls-cert-file=pki/apiserver.crt --tls-private-key-file=pki/apiserver.key \
		--service-account-issuer=https://kubernetes.default.svc --service-account-key-file=pki/sa.pub \
		--service-account-signing-key-file=pki/sa.key %s`,
		strings.Join(endpoints, ",https://"), kubeadmCA, certificate, strings.Join(flags, " ")))
	s.awaitOutput("kube-apiserver", callAPIServer+"/readyz", "ok")
	s.awaitOutput("the default namespace", callAPIServer+"/api/v1/namespaces/default")
	return apiServer{s, process}
}

// storeAndWatch creates a config map, which a watch and a list must show.
func (s apiServer) storeAndWatch(name string) {
	s.Helper()
	const configMaps = callAPIServer + "/api/v1/namespaces/default/configmaps"
	watch := s.start("watch-"+name+".log", configMaps+"?watch=true --no-buffer")
	s.run(fmt.Sprintf(`%s -d '{"metadata":{"name":%q}}'`, configMaps, name))
	s.must(watch.AwaitLog(patience, "ADDED", name))
	s.expect(configMaps, name)
}

// TestKamaji makes the calls of Kamaji's driver for etcd, internal/datastore/etcd.go, and starts the tenant's kube-apiserver with the
// flags that Kamaji gives it. Kamaji itself does not run.
func TestKamaji(t *testing.T) {
	const tenant, prefix = "default_tenant", "/default_tenant/"
	s := startWithKubeadm(t)
	s.createCertificate("root", kubeadmCA)
	s.createCertificate(tenant, kubeadmCA)
	root := s.connectAs("root", kubeadmCA)
	s.addUser(root, user{name: "root", role: "root"})
	s.must(root.AuthEnable(s.ctx()))

	s.must(root.AuthStatus(s.ctx()))
	if _, err := root.UserGet(s.ctx(), tenant); !errors.Is(err, rpctypes.ErrUserNotFound) {
		t.Fatalf("a user that does not exist: %v", err)
	}
	s.must(root.UserAddWithOptions(s.ctx(), tenant, "ignored", &clientv3.UserAddOptions{NoPassword: true}))
	if _, err := root.RoleGet(s.ctx(), tenant); !errors.Is(err, rpctypes.ErrRoleNotFound) {
		t.Fatalf("a role that does not exist: %v", err)
	}
	s.addRole(root, tenant, onPrefix(readWrite, prefix))
	s.must(root.UserGrantRole(s.ctx(), tenant, tenant))
	if u, err := root.UserGet(s.ctx(), tenant); err != nil || !slices.Contains(u.Roles, tenant) {
		t.Fatalf("the tenant's user: %v, %v", u, err)
	}

	startAPIServer(s, tenant, "--etcd-prefix=/"+tenant, "--etcd-compaction-interval=0").storeAndWatch("tenant")
	s.expectKeys(root, prefix+"configmaps/")
	client := s.connectAs(tenant, kubeadmCA)
	s.denied(client.Get(s.ctx(), "/default_tenant2/", clientv3.WithPrefix()))

	s.must(root.RoleDelete(s.ctx(), tenant))
	s.must(root.Delete(s.ctx(), prefix, clientv3.WithPrefix()))
	s.must(root.UserDelete(s.ctx(), tenant))
	s.denied(client.Get(s.ctx(), prefix, clientv3.WithPrefix()))
}
