package console

import (
	"context"
	"encoding/json"
	"net/http"
	"path"

	"github.com/klauspost/compress/gzhttp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/rpc/authn"
	"github.com/kiloraft/kiloraft/rpc/gateway"
	"github.com/kiloraft/kiloraft/rpc/httpport"
)

const (
	// Path begins all of the console's paths.
	Path    = "/console/"
	apiPath = Path + "api/"
)

// contentSecurityPolicy allows only the console's own sources, and no HTML that is made of text.
// base-uri and form-action do not follow default-src.
const contentSecurityPolicy = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'"

// Config is what the console of one port needs from its node. Its functions are called concurrently.
type Config struct {
	// Hosts are the names that the port advertises.
	Hosts []string
	// Started returns an error until the node has its services. Until then the fields below are not used.
	Started func() error
	// Calls serves Routes.
	Calls http.Handler
	// Keys serves the port's paths below /v3/.
	Keys http.Handler
	// History is that of the node's own client, which may read all keys.
	History func(ctx context.Context, key []byte, o client.HistoryOptions) (client.HistoryPage, error)
	// Compacted returns the newest compacted revision that the node has heard of.
	Compacted func() client.Revision
	// Admit returns the caller if it has the rights for a method of Routes. A refusal names route.
	Admit func(ctx context.Context, route, method string) (authn.Caller, error)
	// Identify returns the caller if it is any user. Unlike Admit, it records no refusal of a caller without a token.
	Identify func(ctx context.Context, route string) (authn.Caller, error)
	// Node returns what every caller may know of the node. It takes at most half a second.
	Node   func(context.Context) Node
	Doctor *Doctor
	// Cluster returns the node's own service.
	Cluster func() pb.ClusterServer
}

// Routes returns a route for each method of the services Cluster and Diagnosis.
func Routes() []gateway.Route {
	services := pb.File_api_kiloraft_proto.Services()
	routes := gateway.RoutesOf(apiPath, services.ByName("Cluster"))
	return append(routes, gateway.RoutesOf(apiPath, services.ByName("Diagnosis"))...)
}

// PathOf returns the path of a method like "/kiloraft.v1.Cluster/Status".
func PathOf(method string) string { return apiPath + path.Base(method) }

type console struct {
	Config
	outageCache outageCache
}

// New returns the handler of Path. The contexts of its requests must have gRPC's peer; see package httpport.
func New(cfg Config) http.Handler {
	c := &console{Config: cfg}
	mux := http.NewServeMux()
	// Under a name that the port does not advertise, every call of the page would be refused. So the page itself says why.
	mux.Handle(Path, httpport.OwnHost(cfg.Hosts, http.HandlerFunc(serveFile)))
	mux.Handle(apiPath, c.onceStarted(cfg.Calls))
	mux.Handle("POST "+apiPath+"WhoAmI", answering(c.whoAmI))
	mux.Handle("POST "+apiPath+"Doctor", c.onceStarted(answering(c.doctor)))
	mux.Handle("POST "+apiPath+"List", c.onceStarted(answeringRequest(c.list)))
	mux.Handle("POST "+apiPath+"Versions", c.onceStarted(answeringRequest(c.versions)))
	mux.Handle("POST "+apiPath+"Outages", c.onceStarted(answering(c.outages)))
	compressing, err := gzhttp.NewWrapper(gzhttp.EnableZstd(false)) // zstd's encoders take megabytes
	if err != nil {
		panic(err)
	}
	return protecting(compressing(mux))
}

// protecting adds the headers that all responses have.
func protecting(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", contentSecurityPolicy)
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Cache-Control", "no-store")
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		header.Set("Referrer-Policy", "same-origin")
		h.ServeHTTP(w, r)
	})
}

func (c *console) onceStarted(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := c.Started(); err != nil {
			gateway.Refuse(w, status.Error(codes.Unavailable, err.Error()))
			return
		}
		h.ServeHTTP(w, r)
	})
}

// answering returns the handler of a route that takes no request.
func answering[T any](answer func(ctx context.Context, route string) (T, error)) http.Handler {
	return answeringRequest(func(r *http.Request) (T, error) { return answer(gateway.IncomingContext(r), r.URL.Path) })
}

// answeringRequest returns the handler of a route. Its errors have the shape of the gateway's.
func answeringRequest[T any](answer func(*http.Request) (T, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, err := answer(r)
		if err != nil {
			gateway.Refuse(w, api.Status(err))
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(response) // if it fails, the caller has left
	})
}
