package server

// The cluster port and the etcd port serve the console. The HTTP port has no keys, so it sends browsers to one of them.

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/admin/console"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/gateway"
)

// consoleServices are what the consoles of both ports share.
type consoleServices struct {
	calls *gateway.Gateway
	// control registers the service Cluster with calls. It has its own budget, so viewers take nothing from the command line.
	control *rpc.Control
	doctor  *console.Doctor
}

func (s *server) openConsole() {
	c, g := &s.console, s.security.gate()
	c.calls = gateway.NewFor(console.Routes(), func(ctx context.Context) gateway.Reservation { return c.control.NewReservation(ctx) })
	config := g.controlConfig(s.calls.countUnary)
	config.Admit = func(ctx context.Context, method string) (authn.Caller, error) {
		return g.admitViewer(ctx, console.PathOf(method), method)
	}
	c.control = rpc.NewControl(c.calls, config)
	c.doctor = console.NewDoctor(console.DoctorConfig{
		Cluster: func() pb.ClusterServer { return s.admin.Load() }, Plaintext: !s.security.secure(), Stopping: s.signals.ending,
	})
}

// admitViewer is admit for a route of the console, under the rule of a method. While authentication is on, a viewer needs a user also
// on the insecure port, as for keys. The refusals are etcd's, too.
func (g *gate) admitViewer(ctx context.Context, route, method string) (authn.Caller, error) {
	return g.admitBy(ctx, route, rpc.Table[method]&^rpc.UnlessInsecure)
}

// identifyViewer is console.Config.Identify. A login form that is left open asks every few seconds, and would fill the audit log.
func (g *gate) identifyViewer(ctx context.Context, route string) (authn.Caller, error) {
	caller := g.authenticator.ByCertificate(ctx)
	if !callerHasRole(caller, rpc.Clients) {
		owner, shown := caller.Certificate()
		return authn.Caller{}, roleError(owner, shown, route, rpc.Clients)
	}
	caller, err := caller.Identify(ctx)
	if status.Code(err) == codes.Unauthenticated {
		err = refuseUser(ctx, caller, route, rpc.AnyUser, err)
	}
	return caller, err
}

// addConsoleRoutes adds the console to the routes of a port that advertises hosts.
func (s *server) addConsoleRoutes(mux *http.ServeMux, hosts []string) {
	mux.Handle(console.Path, console.New(console.Config{
		Hosts: hosts, Started: s.health.started, Calls: s.console.calls, Admit: s.security.gate().admitViewer, Doctor: s.console.doctor,
		Identify: s.security.gate().identifyViewer, Node: s.describeNode, Keys: mux,
		History: func(ctx context.Context, key []byte, o client.HistoryOptions) (client.HistoryPage, error) {
			return client.FromRouter(s.node.Router()).History(ctx, key, o)
		},
		Compacted: func() client.Revision { return max(s.node.Store().Compacted(), s.node.Store().OldestReadable()) },
		Cluster:   func() pb.ClusterServer { return s.admin.Load() },
	}))
	relative := func(*http.Request) string { return "." + console.Path } // a proxy may serve the port under a path
	for _, pattern := range []string{"/{$}", strings.TrimSuffix(console.Path, "/")} {
		mux.Handle(pattern, redirectingGets(relative, http.NotFoundHandler()))
	}
}

// describeNode is console.Config.Node. A node that drains or stops is not ready either, but what it shows is current.
func (s *server) describeNode(ctx context.Context) console.Node {
	view, _ := s.node.Policy().View()
	described := console.Node{ID: s.identity.Node, AuthEnabled: view.Policy().Enabled}
	if err := s.health.inContact(ctx); s.node.CutOff() {
		described.CutOff = err
	}
	return described
}

// addConsoleRedirects adds the ways from the HTTP port to the console. other answers all requests without a route.
func (s *server) addConsoleRedirects(mux *http.ServeMux, other http.Handler) {
	mux.Handle("/", other)
	for _, pattern := range []string{"/{$}", strings.TrimSuffix(console.Path, "/"), console.Path + "{$}"} {
		mux.Handle(pattern, redirectingGets(s.consoleURLFor, other))
	}
}

// redirectingGets redirects GET and HEAD to a target. other answers the remaining methods, and requests whose target is "".
func redirectingGets(targetOf func(*http.Request) string, other http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if target := targetOf(r); target != "" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			w.Header().Set("Location", target) // http.Redirect would make it absolute
			w.WriteHeader(http.StatusFound)
			return
		}
		other.ServeHTTP(w, r)
	})
}

// consoleURLFor returns the console for a caller of the HTTP port, or "" if no port would serve it. Without a certificate of the
// cluster the caller would not get past the handshake of the cluster port.
func (s *server) consoleURLFor(r *http.Request) string {
	if callerHasRole(s.security.authenticator.ByCertificate(r.Context()), rpc.Clients) {
		return consoleURL(r, s.listener.Addr().(*net.TCPAddr).IP, s.security.secure(), s.advertise)
	}
	if s.etcdPort == nil {
		return ""
	}
	return s.etcdPort.urls[0] + console.Path
}

// consoleURL returns the console on the cluster port. It keeps the host by which the caller has reached the node, which may be a
// tunnel's or a container's. But if the port listens on another address than was reached, only the advertised host leads there.
func consoleURL(r *http.Request, listens net.IP, secure bool, advertised string) string {
	host, number, _ := net.SplitHostPort(advertised) // bind has checked it
	reached, _, _ := net.SplitHostPort(r.Context().Value(http.LocalAddrContextKey).(net.Addr).String())
	if used := (&url.URL{Host: r.Host}).Hostname(); used != "" && (listens.IsUnspecified() || listens.Equal(net.ParseIP(reached))) {
		host = used
	}
	return consoleAt(net.JoinHostPort(host, number), secure)
}

// loggedConsole returns the URL of the console for the log, or "". No browser has the certificate of a member.
func loggedConsole(s *server) string {
	switch urls := s.etcdPort.advertised(); {
	case s.cfg.Peers == nil:
		return consoleAt(s.advertise, s.security.secure())
	case len(urls) > 0:
		return urls[0] + console.Path
	}
	return ""
}

// consoleAt returns the URL of the console at the address of a cluster port.
func consoleAt(address string, secure bool) string {
	u := url.URL{Scheme: "http", Host: address, Path: console.Path}
	if secure {
		u.Scheme = "https"
	}
	return u.String()
}
