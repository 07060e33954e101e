package server

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/kiloraft/kiloraft/admin/console"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

// logIn returns c with the token of a user.
func (c webClient) logIn(user, password string) webClient {
	c.t.Helper()
	var answer struct{ Token string }
	succeed(0, json.Unmarshal([]byte(c.expect("/v3/auth/authenticate", `{"name":"`+user+`","password":"`+password+`"}`, 200, "token")), &answer))
	return c.with("Authorization", answer.Token)
}

// expectRedirect makes a GET, which must lead to a location.
func (c webClient) expectRedirect(path, location string) {
	c.t.Helper()
	c.client = &http.Client{Transport: c.client.Transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	if response := c.send(path, nil); response.StatusCode != http.StatusFound || response.Header.Get("Location") != location {
		c.t.Errorf("%s%s: %s to %q, want %s", c.url, path, response.Status, response.Header.Get("Location"), location)
	}
}

func TestConsoleInPlaintext(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	etcdAddress, monitoringAddress := porttest.Reserve(t), porttest.Reserve(t)
	conn := startServerWith(t, 1, func(c *Config) {
		c.HTTP, c.EtcdPort = monitoringAddress, EtcdPortConfig{ListenURLs: []string{"http://" + etcdAddress}, AllowPlaintext: true}
	})
	c, stranger, monitoring := newWebClient(t, addressOf(conn), nil), newWebClient(t, etcdAddress, nil), newWebClient(t, monitoringAddress, nil)

	// All ports lead to the console, and the HTTP port has none of its data.
	for _, port := range []webClient{c, stranger, monitoring} {
		for _, path := range []string{"/", "/console", "/console/"} {
			port.expect(path, "", 200, "<title>Kiloraft")
		}
		if response := succeed(port.client.Post(port.url, "", nil)); response.Body.Close() != nil || response.StatusCode != 404 {
			t.Errorf("POST %s: %s", port.url, response.Status)
		}
	}
	_, number, _ := net.SplitHostPort(addressOf(conn))
	monitoring.with("Host", "localhost:1").expectRedirect("/", "http://localhost:"+number+"/console/")
	monitoring.expect("/console/api/Status", "", 404, "")

	// Calls
	c.expect("/console/api/Status", "", 200, `"nodes_live":"1"`)
	c.expect("/console/api/ListShards", `{"key":"YQ=="}`, 200, `"descriptor":{"id":"2"`)
	c.expect("/console/api/ListShards", `{"id":"one"}`, 400, "id")
	c.expect("/console/api/InspectKey", `{"key":"`+strings.Repeat("YWFh", 64<<10)+`"}`, 429, "more than 65536 bytes")
	c.expect("/console/api/WhoAmI", "", 200, `"admitted":true,"refusal":"","user":"","root":true,"certificate":"","readable":[{"key":"AA==","range_end":"AA=="}]`)
	for _, m := range pb.Admin_ServiceDesc.Methods {
		c.expect("/console/api/"+m.MethodName, "", 404, "Not Found")
	}
	stranger.expect("/console/api/WhoAmI", "", 200, `"admitted":false,"refusal":"kiloraft: authentication is off`)
	stranger.expect("/console/api/Status", "", 403, "--allow-anonymous")

	// gRPC's Status needs no user on the insecure port, but the console does.
	enableAuthOverJSON(c)
	succeed(pb.NewClusterClient(conn).Status(t.Context(), &pb.StatusRequest{}))
	c.expect("/console/api/Status", "", 400, "user name is empty")
	c.expect("/console/api/Doctor", "", 400, "user name is empty")
	c.expect("/console/api/WhoAmI", "", 200, `"auth_enabled":true,"undecided":false,"admitted":false`)
	c.logIn("root", "secret").expect("/console/api/Doctor", "", 200, `"summary":"cluster: TLS is disabled`)
}

func TestConsoleRefusesOtherSites(t *testing.T) {
	c := newWebClient(t, addressOf(startServer(t)), nil)
	c.with("Origin", c.url).expect("/console/api/Status", "", 200, "nodes_live")
	rebound := c.with("Host", "other.example")
	for _, path := range []string{"/console/api/Status", "/console/api/WhoAmI"} {
		c.with("Origin", "http://other.example").expect(path, "", 403, "other sites")
		c.with("Origin", "null").expect(path, "", 403, "other sites")
		rebound.with("Origin", "http://other.example").expect(path, "", 403, "advertises")
	}
	rebound.expect("/console/", "", 403, "use its IP address, or https")
	// A browser sends no Origin with a GET, so no data may answer one.
	for _, name := range []string{"Status", "WhoAmI", "Doctor"} {
		if response := succeed(c.client.Get(c.url + "/console/api/" + name)); response.Body.Close() != nil || response.StatusCode < 400 {
			t.Errorf("GET %s: %s", name, response.Status)
		}
	}
}

// TestConsoleHasTheRightsOfItsCaller asks for another's key by every route, on both ports.
func TestConsoleHasTheRightsOfItsCaller(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n := startAuthNode(t)
	n.addUser("app")
	n.enable()
	passwords, certified := newWebClient(t, n.endpoint, nil), newWebClient(t, n.address, n.tlsConfig("client.client"))
	app := passwords.logIn("app", "app")
	for _, caller := range []struct {
		name string
		web  webClient
		is   string // in the answer of WhoAmI
		may  []string
		root bool
	}{
		{name: "a stranger", web: passwords, is: `"admitted":false`},
		{name: "a forged token", web: passwords.with("Authorization", "forged"), is: `"refusal":"etcdserver: invalid auth token"`},
		{name: "a certificate of no user", web: certified, is: `"admitted":false`},
		{name: "a user", web: app, is: `"user":"app","root":false,"certificate":"","readable":[{"key":"YXBwLw==","range_end":"YXBwMA=="}]`, may: openToUsers},
		{name: "a user with a certificate", web: certified.logIn("app", "app"), is: `"user":"app","root":false,"certificate":"client"`, may: openToUsers},
		{name: "root", web: passwords.logIn("root", "root"), is: `"user":"root","root":true`, root: true},
		{name: "an admin", web: newWebClient(t, n.address, n.tlsConfig("client.admin")), is: `"user":"","root":true,"certificate":"admin"`, root: true},
	} {
		caller.web.expect("/console/api/WhoAmI", "", 200, caller.is)
		expect := func(path, request string, may bool) {
			response := caller.web.send(path, strings.NewReader(request))
			answer := string(succeed(io.ReadAll(response.Body)))
			denied := response.StatusCode == 401 || response.StatusCode == 403 || strings.Contains(answer, "user name is empty")
			if denied == may || response.StatusCode >= 500 {
				t.Errorf("%s posts to %s: %s %.300s", caller.name, path, response.Status, answer)
			}
		}
		for _, route := range console.Routes() {
			request := succeed(protojson.Marshal(hostileRequest(describeMethod(route.Method).Input(), 0, 0)))
			expect(route.Path, string(request), caller.root || slices.Contains(caller.may, route.Method))
		}
		expect("/console/api/Doctor", "", caller.root)
	}
	app.expect("/console/api/Doctor", "", 403, "permission denied") // also now that a report is at hand
	n.stop()
	if log := string(succeed(os.ReadFile(n.config.AuditLog))); strings.Count(log, "WhoAmI") != 1 {
		t.Errorf("of those who ask who they are, the audit log must have the forged token alone:\n%s", log)
	}
}

func TestHTTPPortLeadsToAPortThatServesTheCaller(t *testing.T) {
	t.Parallel()
	etcdURL := "http://" + porttest.Reserve(t)
	n := startSecureServer(t, func(c *Config) { c.EtcdPort = EtcdPortConfig{ListenURLs: []string{etcdURL}, AllowPlaintext: true} })
	newWebClient(t, n.http, n.tlsConfig("client.client")).expectRedirect("/", "https://"+n.address+"/console/")
	newWebClient(t, n.http, n.tlsConfig("")).expectRedirect("/console/", etcdURL+"/console/")
}

func TestConsoleURL(t *testing.T) {
	for _, c := range []struct{ host, reached, listens, want string }{
		{"tunnel:1", "10.0.0.1", "0.0.0.0", "https://tunnel:7400/console/"},
		{"other-name", "10.0.0.1", "10.0.0.1", "https://other-name:7400/console/"},
		{"[::1]:7401", "::1", "::", "https://[::1]:7400/console/"},
		{"localhost:7401", "127.0.0.1", "10.0.0.1", "https://n1:7400/console/"},
		{"", "10.0.0.1", "0.0.0.0", "https://n1:7400/console/"},
	} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.reached), Port: 7401})
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
		r.Host = c.host
		if got := consoleURL(r, net.ParseIP(c.listens), true, "n1:7400"); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
