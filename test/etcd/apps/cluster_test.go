package apps

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	clusterHeading = "Set up the example cluster"
	rootPassword   = "root-secret"
)

var endpoints = []string{"127.0.0.1:12379", "127.0.0.1:22379", "127.0.0.1:32379"}

// insecureNodes starts nodes like those of the demo. Clients use the port of the cluster itself.
const insecureNodes = `
export KILORAFT_ENDPOINTS=127.0.0.1:12379,127.0.0.1:22379,127.0.0.1:32379
for n in 1 2 3; do
  kiloraft start --insecure --store n$n --listen 127.0.0.1:${n}2379 --http= --join $KILORAFT_ENDPOINTS 2>n$n.log &
done
kiloraft status --wait --timeout 1m
`

// etcdNodes is the page's function nodes for the control.
const etcdNodes = `
nodes() {
  for n in 1 2 3; do
    "$APPS_CONTROL" --name n$n --data-dir n$n --initial-cluster n1=http://127.0.0.1:7401,n2=http://127.0.0.1:7402,n3=http://127.0.0.1:7403 \
      --listen-peer-urls http://127.0.0.1:740$n --initial-advertise-peer-urls http://127.0.0.1:740$n \
      --listen-client-urls https://127.0.0.1:${n}2379 --advertise-client-urls https://127.0.0.1:${n}2379 "$@" 2>n$n.log &
  done
  for n in 1 2 3; do
    until grep -qs 'serving client traffic' n$n.log; do sleep 0.2; done
  done
}
`

func isControl() bool { return os.Getenv("APPS_CONTROL") != "" }

// nodesFunction returns a script that defines the function nodes.
func nodesFunction(t *testing.T) string {
	if isControl() {
		return etcdNodes
	}
	return pageBlock(t, clusterHeading, 0)
}

// cluster is three nodes that serve etcd's API at the endpoints, and the shell in their folder.
type cluster struct {
	shell
	tls   bool // with the authority ca.crt
	users bool // app and root, with passwords
}

// startNodes runs a script that leaves the nodes in the background.
func (c cluster) startNodes(script string) {
	c.Helper()
	c.run(script + "\njobs -p >nodes.pid")
}

// onBothClusters runs a scenario without any security, and with TLS and a password.
func onBothClusters(t *testing.T, scenario func(cluster)) {
	t.Run("insecure", func(t *testing.T) { scenario(startInsecure(t)) })
	t.Run("password", func(t *testing.T) { scenario(startWithPasswords(t)) })
}

func startInsecure(t *testing.T) cluster {
	c := cluster{shell: newShell(t)}
	if isControl() {
		c.startNodes(withoutTLS(etcdNodes) + "nodes")
	} else {
		c.startNodes(insecureNodes)
	}
	return c
}

// startPlaintext starts nodes whose ports for etcd's clients are open to anybody, as etcd's are by default.
func startPlaintext(t *testing.T) cluster {
	if isControl() {
		return startInsecure(t)
	}
	c := cluster{shell: newShell(t)}
	c.startNodes(withoutTLS(nodesFunction(t)) + "nodes --allow-plaintext --allow-anonymous")
	return c
}

// startWithPasswords starts the cluster of the page.
func startWithPasswords(t *testing.T) cluster {
	c := cluster{shell: newShell(t), tls: true, users: true}
	nodes, users := nodesFunction(t)+pageBlock(t, clusterHeading, 1), pageBlock(t, clusterHeading, 2)
	if !isControl() {
		c.startNodes(nodes + users)
		return c
	}
	c.startNodes(nodes)
	root := c.connect(clientv3.Config{}, transport.TLSInfo{TrustedCAFile: "ca.crt"})
	var permissions []permission
	for prefix := range strings.FieldsSeq(regexp.MustCompile(`for prefix in (.*);`).FindStringSubmatch(users)[1]) {
		permissions = append(permissions, onPrefix(readWrite, prefix))
	}
	c.addRole(root, "app", permissions...)
	c.addUser(root, user{name: "app", password: "secret", role: "app"})
	c.addUser(root, user{name: "root", password: rootPassword, role: "root"})
	c.must(root.AuthEnable(c.ctx()))
	return c
}

// startWithCertificates starts nodes that require a client certificate, and creates NAME.crt and NAME.key for each name.
func startWithCertificates(t *testing.T, names ...string) cluster {
	c := cluster{shell: newShell(t), tls: true}
	c.startNodes(nodesFunction(t) + strings.TrimSpace(pageBlock(t, clusterHeading, 1)) + " --trusted-ca-file ca.crt --client-cert-auth")
	for _, name := range names {
		c.createCertificate(name, "ca")
	}
	return c
}

// shortTokenTTL lets a test see that a program works for longer than its first token's time to live.
const shortTokenTTL = 5 * time.Second

// shortenTokens makes the tokens of later logins expire once a node has not seen them in use for shortTokenTTL.
func (c cluster) shortenTokens() {
	c.Helper()
	if c.users && !isControl() {
		c.run(fmt.Sprint("kiloraft settings set auth.token_ttl ", shortTokenTTL, " --certs-dir admin --endpoints 127.0.0.1:7401"))
	}
}

// outliveTokens returns when earlier logins are older than shortTokenTTL. That forces no new login: a node goes on
// accepting a token that is in use there, as by an open watch.
func (c cluster) outliveTokens() {
	if c.users {
		time.Sleep(shortTokenTTL + time.Second)
	}
}

// killFirstNode ends the node at the first endpoint as a crash does.
func (c cluster) killFirstNode() {
	c.Helper()
	c.run("kill -KILL $(head -1 nodes.pid)")
}

// createCertificate creates NAME.crt and NAME.key with the authority CA.crt and CA.key.
func (s shell) createCertificate(name, ca string) {
	s.Helper()
	s.run(fmt.Sprintf("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=%[1]s -keyout %[1]s.key -out %[1]s.crt "+
		"-CA %[2]s.crt -CAkey %[2]s.key -addext basicConstraints=CA:false", name, ca))
}

// settings returns the first block below a heading of the page, changed for this cluster.
func (c cluster) settings(heading string) string {
	c.Helper()
	block := pageBlock(c.T, heading, 0)
	if !c.tls {
		block = withoutTLS(block)
	}
	if !c.users {
		block = withoutUser(block)
	}
	return block
}

// app returns a client with the rights that the programs have.
func (c cluster) app() *clientv3.Client {
	c.Helper()
	var config clientv3.Config
	var files transport.TLSInfo
	if c.users {
		config.Username, config.Password = "app", "secret"
	}
	if c.tls {
		files.TrustedCAFile = "ca.crt"
	}
	return c.connect(config, files)
}

// connectAs returns a client with the certificate NAME.crt, which trusts the authority CA.crt.
func (s shell) connectAs(name, ca string) *clientv3.Client {
	s.Helper()
	return s.connect(clientv3.Config{}, transport.TLSInfo{TrustedCAFile: ca + ".crt", CertFile: s.path(name + ".crt"), KeyFile: s.path(name + ".key")})
}

// connect returns a client, by default of all nodes. It uses TLS if files names an authority in the shell's folder.
func (s shell) connect(config clientv3.Config, files transport.TLSInfo) *clientv3.Client {
	s.Helper()
	var err error
	if files.TrustedCAFile != "" {
		files.TrustedCAFile = s.path(files.TrustedCAFile)
		config.TLS, err = files.ClientConfig()
		check(s.T, err)
	}
	if config.Endpoints == nil {
		config.Endpoints = endpoints
	}
	config.DialTimeout, config.Logger = patience, zap.NewNop()
	client, err := clientv3.New(config)
	check(s.T, err)
	s.Cleanup(func() { _ = client.Close() })
	return client
}

// ctx returns the context for one call of a client.
func (s shell) ctx() context.Context {
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	s.Cleanup(cancel)
	return ctx
}

// must takes the results of a client's call, which must have succeeded.
func (s shell) must(_ any, err error) {
	s.Helper()
	check(s.T, err)
}

// expectKeys fails unless a program has stored keys with the prefix in the cluster, and not somewhere else.
func (s shell) expectKeys(client *clientv3.Client, prefix string) {
	s.Helper()
	response, err := client.Get(s.ctx(), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if check(s.T, err); response.Count == 0 {
		s.Fatalf("no key begins with %q", prefix)
	}
}

// expectCleanDoctor takes the flags that name the cluster.
func (s shell) expectCleanDoctor(flags string) {
	s.Helper()
	if !isControl() {
		s.awaitOutput("a clean doctor", "kiloraft doctor "+flags, "no problems")
	}
}
