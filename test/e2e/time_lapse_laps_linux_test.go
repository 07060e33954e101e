package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"

	"github.com/kiloraft/kiloraft/client"
)

const (
	largePutsPerLap = 6
	visitsPerLap    = 8 // to each node, with each protocol
	lapsPerCrash    = 7
	lapPassword     = "secret"
)

// agingCluster has three nodes with TLS and authentication. Each lap leaves it with the same live keys and shards.
type agingCluster struct {
	*secureCluster
	appTLS, adminTLS *tls.Config
	// steady is connected in all laps, so whatever its connections accumulate shows.
	steady *clientv3.Client
	laps   int
}

func startAgingCluster(t *testing.T) *agingCluster {
	c := &agingCluster{secureCluster: startSecureClusterWith(t, 3, 1, func(string) []string {
		return []string{"--memory", "16MiB"}
	})}
	c.appTLS, c.adminTLS, c.auth = c.tlsOf("app"), c.tlsOf("ops"), c.adminAuth
	c.mustRun(nil, "settings", "set", "kv.retention", "1s")
	c.mustRun(nil, "settings", "set", "auth.token_ttl", "1m")
	c.mustRun(nil, "settings", "set", "shard.check_interval", "5s")
	c.mustRun(nil, "placement", "pause") // or it would compete with the laps for the leaders

	c.steady = etcdClientOf(t, c.adminTLS, c.survivors()...)
	hash, err := bcrypt.GenerateFromPassword([]byte(lapPassword), bcrypt.MinCost)
	c.check(err)
	_, err = etcdpb.NewAuthClient(c.steady.ActiveConnection()).UserAdd(t.Context(),
		&etcdpb.AuthUserAddRequest{Name: "root", HashedPassword: base64.StdEncoding.EncodeToString(hash)})
	c.check(err)
	c.mustRun(nil, "user", "grant-role", "root", "root")
	c.mustRun(nil, "auth", "enable")
	c.steady.Watch(t.Context(), "unwritten") // keeps the stream open between the watches of the laps
	return c
}

// survivors returns the nodes that no lap kills.
func (c *agingCluster) survivors() []*process { return c.Nodes[:2] }

func (c *agingCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("lap %d: %v", c.laps, err)
	}
}

func (c *agingCluster) tlsOf(name string) *tls.Config {
	base := filepath.Join(c.clientCerts, "client."+name)
	ca := filepath.Join(c.clientCerts, "ca.crt")
	config, err := transport.TLSInfo{CertFile: base + ".crt", KeyFile: base + ".key", TrustedCAFile: ca}.ClientConfig()
	c.check(err)
	return config
}

func (c *agingCluster) runLaps(count int) {
	for range count {
		c.laps++
		c.runLap()
	}
}

func (c *agingCluster) runLap() {
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Minute)
	defer cancel()
	border := fmt.Sprint("m", c.laps)
	c.mustRun(nil, "shard", "split", "--at", border, "--timeout", "1m")
	for i, s := range c.shardList() {
		target := fmt.Sprint(1 + (c.laps+i)%len(c.Nodes))
		c.mustRun(nil, "shard", "transfer-leader", fmt.Sprint(s.ID), "--to", target, "--timeout", "1m")
	}
	if c.laps%lapsPerCrash == 0 { // each node leads one of the three shards, so an election follows
		c.Nodes[2].Kill()
		c.Nodes[2].start()
		c.waitHealthy()
	}
	for range visitsPerLap {
		for _, p := range c.Nodes {
			c.visitNatively(ctx, p)
			c.visitWithHTTP(ctx, p, c.visitWithEtcd(ctx, p))
		}
		c.useEtcd(ctx, c.steady)
	}
	c.mustRun(nil, "shard", "merge", "--at", border, "--timeout", "1m")
	c.forceFlushes(ctx)
}

// forceFlushes writes values that fill several memtables. Their long key makes the manifest's records as long as
// references to many blob files would.
func (c *agingCluster) forceFlushes(ctx context.Context) {
	key, value := strings.Repeat("z", 8000), string(make([]byte, 1100<<10))
	for range largePutsPerLap {
		_, err := c.steady.Put(ctx, key, value)
		c.check(err)
	}
}

// visitNatively connects Kiloraft's client. It disconnects with an open watch, and with a key that is yet to expire.
func (c *agingCluster) visitNatively(ctx context.Context, p *process) {
	cl, err := client.Open(ctx, client.Options{Endpoints: []string{p.Address}, CertsDir: c.clientCerts, CertName: "app",
		User: "root", Password: lapPassword})
	c.check(err)
	defer cl.Close()
	key := []byte(rand.Text())
	watch, err := cl.Watch(ctx, client.WatchOptions{Key: key})
	c.check(err)
	_, err = cl.Put(ctx, key, bytes.Repeat(key, 4), client.WithTTL(5*time.Second))
	c.check(err)
	_, err = watch.Next()
	c.check(err)
}

// visitWithEtcd connects etcd's client, and returns a new token.
func (c *agingCluster) visitWithEtcd(ctx context.Context, p *process) string {
	cl, err := clientv3.New(clientv3.Config{Context: ctx, Endpoints: []string{p.Address}, TLS: c.appTLS,
		Username: "root", Password: lapPassword, Logger: zap.NewNop()})
	c.check(err)
	defer cl.Close()
	c.useEtcd(ctx, cl)
	// A command that waits long probes its node with this method, whose first call adds metric series.
	_, err = cl.AuthStatus(ctx)
	c.check(err)
	login, err := cl.Authenticate(ctx, "root", lapPassword)
	c.check(err)
	return login.Token
}

// useEtcd watches a transaction that writes a new key to each shard, and then revokes the lease of these keys.
func (c *agingCluster) useEtcd(ctx context.Context, cl *clientv3.Client) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lease, err := cl.Grant(ctx, 600)
	c.check(err)
	_, err = cl.KeepAliveOnce(ctx, lease.ID)
	c.check(err)
	left, right, leased := "a/"+rand.Text(), "x/"+rand.Text(), clientv3.WithLease(lease.ID)
	events := cl.Watch(ctx, left, clientv3.WithRange(right))
	_, err = cl.Txn(ctx).Then(clientv3.OpPut(left, "v", leased), clientv3.OpPut(right, "v", leased)).Commit()
	c.check(err)
	if r := <-events; len(r.Events) == 0 {
		c.t.Fatalf("lap %d: the watch has no event: %v", c.laps, r.Err())
	}
	_, err = cl.Revoke(ctx, lease.ID)
	c.check(err)
}

// visitWithHTTP lists keys with JSON, and abandons a watch on a WebSocket.
func (c *agingCluster) visitWithHTTP(ctx context.Context, p *process, token string) {
	const allKeys = `"key": "AA==", "range_end": "AA=="`
	url, header := "https://"+p.Address+"/v3", http.Header{"Authorization": {token}}
	list, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/kv/range",
		strings.NewReader(`{`+allKeys+`, "keys_only": true}`))
	c.check(err)
	list.Header = header
	c.fetch(c.appTLS, list)

	socket, _, err := websocket.Dial(ctx, url+"/watch",
		&websocket.DialOptions{HTTPClient: oneTimeHTTPClient(c.appTLS), HTTPHeader: header})
	c.check(err)
	defer socket.CloseNow()
	c.check(socket.Write(ctx, websocket.MessageText, []byte(`{"create_request": {`+allKeys+`}}`)))
	_, response, err := socket.Read(ctx)
	if !bytes.Contains(response, []byte("created")) || bytes.Contains(response, []byte("canceled")) {
		c.t.Fatalf("lap %d: the watch was not created: %s, %v", c.laps, response, err)
	}
}

// fetch sends a request on a new connection, and returns the body of the response.
func (c *agingCluster) fetch(secure *tls.Config, request *http.Request) []byte {
	response, err := oneTimeHTTPClient(secure).Do(request)
	c.check(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	c.check(err)
	if response.StatusCode != http.StatusOK {
		c.t.Fatalf("lap %d: %s: %s: %s", c.laps, request.URL, response.Status, body)
	}
	return body
}

func oneTimeHTTPClient(secure *tls.Config) *http.Client {
	return &http.Client{Timeout: time.Minute,
		Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
}
