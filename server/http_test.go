package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// webClient makes HTTP requests to one port.
type webClient struct {
	t      *testing.T
	url    string
	client *http.Client
	header []string // names and values
}

// newWebClient returns a client that offers HTTP/2 beside HTTP/1.1, as curl does. secure is nil for plaintext.
func newWebClient(t *testing.T, address string, secure *tls.Config) webClient {
	c := webClient{t: t, url: "http://" + address, client: &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: secure, ForceAttemptHTTP2: true}}}
	if secure != nil {
		c.url = "https://" + address
	}
	t.Cleanup(c.client.CloseIdleConnections)
	return c
}

func (c webClient) with(name, value string) webClient {
	c.header = append(slices.Clip(c.header), name, value)
	return c
}

// send makes a POST to the paths of the gateways, and a GET to others.
func (c webClient) send(path string, body io.Reader) *http.Response {
	c.t.Helper()
	method := http.MethodGet
	if strings.HasPrefix(path, "/v3") || strings.HasPrefix(path, "/console/api/") {
		method = http.MethodPost
	}
	request := succeed(http.NewRequest(method, c.url+path, body))
	for header := range slices.Chunk(c.header, 2) {
		request.Header.Set(header[0], header[1])
	}
	request.Host = request.Header.Get("Host")
	response, err := c.client.Do(request)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = response.Body.Close() })
	return response
}

// expect makes a request, whose response must have a code and a text. It returns the body.
func (c webClient) expect(path, body string, code int, says string) string {
	c.t.Helper()
	response := c.send(path, strings.NewReader(body))
	text := string(succeed(io.ReadAll(response.Body)))
	if response.StatusCode != code || !strings.Contains(text, says) {
		c.t.Errorf("%s %.100s: %s %.300s; want %d with %s", path, body, response.Status, text, code, says)
	}
	return text
}

// await repeats a GET until its response has a text.
func (c webClient) await(path, says string) {
	c.t.Helper()
	waittest.Until(c.t, path+" has "+says, func() bool { return strings.Contains(string(succeed(io.ReadAll(c.send(path, nil).Body))), says) })
}

// jsonStream is a call whose request body stays open.
type jsonStream struct {
	t        *testing.T
	requests io.Writer
	lines    *bufio.Reader
}

const watchOfA = `{"create_request":{"key":"YQ=="}}`

// watch opens a watch of the key a.
func (c webClient) watch() jsonStream {
	c.t.Helper()
	rest, requests := io.Pipe()
	c.t.Cleanup(func() { _ = requests.Close() })
	s := jsonStream{c.t, requests, bufio.NewReader(c.send("/v3/watch", io.MultiReader(strings.NewReader(watchOfA), rest)).Body)}
	s.expect(`"created":true`)
	return s
}

func (s jsonStream) expect(says string) {
	s.t.Helper()
	if line, err := s.lines.ReadString('\n'); !strings.Contains(line, says) {
		s.t.Fatalf("%q, %v; want %s", line, err, says)
	}
}

func (s jsonStream) expectEnd(says string) {
	s.t.Helper()
	s.expect(says)
	if rest, err := io.ReadAll(s.lines); len(rest) > 0 || err != nil {
		s.t.Errorf("after the error: %q, %v", rest, err)
	}
}

// tlsConfig returns the configuration of a caller with the certificate NAME.crt, or without one.
func (n *secureServer) tlsConfig(name string) *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(succeed(os.ReadFile(filepath.Join(n.dir, "ca.crt"))))
	if name != "" {
		config.Certificates = []tls.Certificate{succeed(tls.LoadX509KeyPair(filepath.Join(n.dir, name+".crt"), filepath.Join(n.dir, name+".key")))}
	}
	return config
}

// enableAuthOverJSON adds the user root, with the password secret, and enables authentication.
func enableAuthOverJSON(admin webClient) {
	admin.expect("/v3/auth/user/add", `{"name":"root","password":"secret"}`, 200, "header")
	admin.expect("/v3/auth/role/add", `{"name":"root"}`, 200, "header")
	admin.expect("/v3/auth/user/grant", `{"user":"root","role":"root"}`, 200, "header")
	admin.expect("/v3/auth/enable", ``, 200, "header")
}

func TestJSONCallsAreTheCallers(t *testing.T) {
	cputest.Long(t)
	n := startSecureServer(t)
	client, admin := newWebClient(t, n.address, n.tlsConfig("client.client")), newWebClient(t, n.address, n.tlsConfig("client.admin"))
	client.expect("/v3/kv/put", `{"key":"YQ==","value":"c2VjcmV0"}`, 200, "revision")
	client.expect("/v3/maintenance/snapshot", ``, 403, "needs the role admin")
	admin.expect("/v3/maintenance/hashkv", ``, 200, "hash")
	if _, _, err := getHTTP(client.url+"/version", n.tlsConfig("")); err == nil {
		t.Error("the cluster port answers a caller without a certificate")
	}

	enableAuthOverJSON(admin)
	client.expect("/v3/kv/range", `{"key":"YQ=="}`, 403, "permission denied") // its common name is no user
	client.with("Grpc-Metadata-kiloraft-role", "node").expect("/v3/kv/range", `{"key":"YQ=="}`, 403, "permission denied")
	admin.expect("/v3/kv/range", `{"key":"YQ=="}`, 200, "c2VjcmV0")
	for _, address := range []string{n.address, n.http} {
		newWebClient(t, address, n.tlsConfig("client.client")).expect("/metrics", "", 200, "etcd_server_has_leader")
	}
	anonymous := newWebClient(t, n.http, n.tlsConfig(""))
	anonymous.expect("/metrics", "", 403, "no certificate was shown")
	// A connection that is kept would be closed at strangerTimeout, perhaps in the middle of a health check.
	if !anonymous.send("/livez", nil).Close || client.send("/livez", nil).Close {
		t.Error("a stranger must get one answer per connection, and a client more")
	}
	anonymous.expect("/version", "", 200, "etcdserver")
	anonymous.expect("/health?serializable=true", "", 200, `"true"`)
	newWebClient(t, n.http, n.tlsConfig("client.admin")).expect("/v3/kv/range", `{"key":"YQ=="}`, 404, "")
}

// Whatever a caller offers in ALPN, it gets the protocol that it then speaks.
func TestHTTPAndGRPCShareAPort(t *testing.T) {
	t.Parallel()
	n := startSecureServer(t)
	for _, protocols := range [][]string{nil, {certs.HTTP}, {certs.GRPC, certs.HTTP}} {
		config := n.tlsConfig("client.client")
		config.NextProtos = protocols
		if slices.Contains(protocols, certs.GRPC) {
			newWebClient(t, n.address, config.Clone()).expect("/version", "", 200, "etcdserver")
		} else if code, body, err := getHTTP("https://"+n.address+"/version", config); code != 200 {
			t.Errorf("HTTP with %q: %d %s %v", protocols, code, body, err)
		}
		if _, err := etcdpb.NewKVClient(dial(t, n.address, credentials.NewTLS(config))).Range(t.Context(), &etcdpb.RangeRequest{Key: []byte("a")}); err != nil {
			t.Errorf("gRPC with %q: %v", protocols, err)
		}
	}
}

func TestJSONInPlaintext(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	etcdAddress, monitoringAddress := porttest.Reserve(t), porttest.Reserve(t)
	conn := startServerWith(t, 1, func(c *Config) {
		c.HTTP, c.EtcdPort = monitoringAddress, EtcdPortConfig{ListenURLs: []string{"http://" + etcdAddress}, AllowPlaintext: true}
	})
	c, monitoring := newWebClient(t, addressOf(conn), nil), newWebClient(t, monitoringAddress, nil)
	const put = `{"key":"YQ=="}`

	// Streams
	watch := c.watch()
	c.expect("/v3/kv/put", put, 200, "revision")
	watch.expect(`"events":[{"kv":{"key":"YQ=="`)
	fmt.Fprint(watch.requests, `{"cancel_request":{}}`)
	watch.expect(`"canceled":true`)
	fmt.Fprint(watch.requests, `{"cancel_request":7}`)
	watch.expectEnd(`{"error":{"code":3,`)
	c.expect("/v3/kv/rangestream", put, 200, `{"result":{"range_response":`)
	c.with("Grpc-Timeout", "1n").expect("/v3/election/observe", `{"name":"YQ=="}`, 504, `"code":4`)
	_ = c.send("/v3/watch", strings.NewReader(watchOfA)).Body.Close()
	c.await("/metrics", "kiloraft_etcd_memory_bytes 0\n")
	c.await("/metrics", "etcd_server_has_leader 1\n")
	c.expect("/metrics", "", 200, `grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1`)

	// Browsers
	c.with("Origin", "http://other.example").expect("/v3/kv/put", put, 403, "other sites")
	c.with("Host", "other.example").with("Origin", "http://other.example").expect("/v3/kv/range", put, 403, "advertises")
	c.with("Host", "etcd.default.svc:2379").expect("/v3/kv/range", put, 200, `"version":"1"`)
	monitoring.with("Host", "other.example").expect("/debug/pprof/cmdline", "", 403, "advertises")
	monitoring.with("Host", "other.example").expect("/metrics", "", 200, "kiloraft_shards")

	// Strangers
	stranger := newWebClient(t, etcdAddress, nil)
	stranger.expect("/v3/kv/range", put, 403, "--allow-anonymous")
	stranger.expect("/metrics", "", 403, "--allow-anonymous")
	stranger.expect("/debug/pprof/cmdline", "", 404, "")
	enableAuthOverJSON(c)
	if response := stranger.send("/livez", nil); response.StatusCode != 200 || !response.Close {
		t.Errorf("a stranger's health check: %+v", response)
	}
	login := `{"name":"root","password":"secret"}`
	stranger.expect("/v3/auth/authenticate", strings.Repeat(" ", 4<<10)+login, 400, "request is too large")
	stranger.expect("/v3/kv/range", put, 400, "user name is empty")
	for _, port := range []webClient{stranger, c, monitoring} {
		port.expect("/metrics", "", 401, "token")
	}

	// Users
	var answer struct{ Token string }
	succeed(0, json.Unmarshal([]byte(stranger.expect("/v3/auth/authenticate", login, 200, "token")), &answer))
	root := newWebClient(t, etcdAddress, nil).with("Authorization", "Bearer "+answer.Token)
	if response := root.send("/v3/kv/put", strings.NewReader(put+strings.Repeat(" ", 8<<10))); response.StatusCode != 200 || response.Close {
		t.Errorf("a user's first request on a connection: %+v", response)
	}
	root.expect("/metrics", "", 200, "etcd_server_has_leader")
	watch = root.watch()
	root.expect("/v3/auth/user/changepw", `{"name":"root","password":"other"}`, 200, "header")
	watch.expectEnd(`{"error":{"code":14,`)
	if response := root.send("/v3/kv/range", strings.NewReader(put)); response.StatusCode != 401 || response.Header.Get("WWW-Authenticate") == "" {
		t.Errorf("a revoked token: %+v", response)
	}
}

func TestAStopEndsJSONStreamsAndWaitsForCalls(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	config := testConfig(t)
	createCluster(t, &config, 1)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, config) }()
	defer func() {
		stop()
		succeed(0, <-ended)
	}()
	succeed(etcdpb.NewKVClient(dial(t, config.Listen, insecure.NewCredentials())).Range(ctx, &etcdpb.RangeRequest{Key: []byte("a")}, grpc.WaitForReady(true)))

	// The node asks for the body once the call has begun.
	const body = `{"key":"Yg=="}`
	conn := succeed(net.Dial("tcp", config.Listen))
	defer conn.Close()
	fmt.Fprintf(conn, "POST /v3/kv/put HTTP/1.1\r\nHost: node\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n", len(body))
	responses := bufio.NewReader(conn)
	succeed(http.ReadResponse(responses, nil))
	watch := newWebClient(t, config.Listen, nil).watch()
	expectMessage := newWebClient(t, config.Listen, nil).webSocket("/v3/watch", watchOfA)
	expectMessage("created")

	stop()
	watch.expect("server stopped")
	expectMessage("server stopped")
	fmt.Fprint(conn, body)
	if response := succeed(http.ReadResponse(responses, nil)); response.StatusCode != 200 || !response.Close {
		t.Errorf("%+v", response)
	}
}
