package gateway

import (
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/rpc/httpport"
	"github.com/kiloraft/kiloraft/rpc/tracing"
)

// Reservation is memory of the node's budget. The error of Reserve is a status.
type Reservation interface {
	Reserve(bytes int) error
	Release(bytes int)
	Close()
}

// Gateway is the http.Handler of a set of routes. The contexts of its requests must have gRPC's peer; see package httpport.
type Gateway struct {
	routes         []Route
	newReservation func(context.Context) Reservation
	endpoints      map[string]*endpoint // by path
	webSockets     bool
}

// endpoint is a route with its handler.
type endpoint struct {
	Route
	grpc.StreamDesc
	service any
}

// New returns a gateway without services. newReservation returns an empty reservation for the connection of a call.
func New(newReservation func(context.Context) Reservation) *Gateway {
	g := NewFor(Routes(), newReservation)
	g.webSockets = true
	return g
}

// NewFor is New for other routes than etcd's. It serves no WebSockets.
func NewFor(routes []Route, newReservation func(context.Context) Reservation) *Gateway {
	return &Gateway{routes: routes, newReservation: newReservation, endpoints: map[string]*endpoint{}}
}

// RegisterService implements grpc.ServiceRegistrar for package rpc, which describes unary methods as streams too. It is called
// before the gateway serves.
func (g *Gateway) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, route := range g.routes {
		for _, stream := range desc.Streams {
			if route.Method == "/"+desc.ServiceName+"/"+stream.StreamName {
				g.endpoints[route.Path] = &endpoint{route, stream, service}
			}
		}
	}
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e := g.endpoints[r.URL.Path]
	timeout, err := timeoutOf(r.Header.Get("Grpc-Timeout"))
	isWebSocket := g.webSockets && httpport.IsWebSocket(r)
	switch {
	case e == nil:
		err = errNotFound
	case isWebSocket:
		r = withWebSocketToken(r)
	case r.Method != http.MethodPost:
		err = errNotPost
	}
	if err != nil {
		Refuse(w, err)
		return
	}
	ctx := IncomingContext(r)
	if timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if isWebSocket {
		g.serveWebSocket(ctx, e, w, r)
		return
	}
	x := newExchange(ctx, g, e, w, r)
	x.end(e.Handler(e.service, x))
}

// metadataKeys has the headers that become metadata, with their keys. No other header does, so none can claim a role.
var metadataKeys = [...]struct{ header, key string }{
	{"Authorization", rpctypes.TokenFieldNameSwagger},
	{"Grpc-Metadata-Authorization", rpctypes.TokenFieldNameSwagger},
	{"Grpc-Metadata-Token", rpctypes.TokenFieldNameGRPC},
	{"Grpc-Metadata-Hasleader", rpctypes.MetadataRequireLeaderKey},
	{"Traceparent", tracing.Header},
	{"Grpc-Metadata-Traceparent", tracing.Header},
}

// IncomingContext returns the context of a request, with the metadata that etcd's API reads.
func IncomingContext(r *http.Request) context.Context {
	md := metadata.MD{}
	for _, m := range metadataKeys {
		if values := r.Header[m.header]; values != nil {
			md[m.key] = append(md[m.key], values...)
		}
	}
	return metadata.NewIncomingContext(r.Context(), md)
}

var timeoutUnits = map[byte]time.Duration{'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond}

// timeoutOf parses a timeout in gRPC's notation, such as 500m. 0 stands for none.
func timeoutOf(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	unit := timeoutUnits[text[len(text)-1]]
	count, err := strconv.ParseInt(text[:len(text)-1], 10, 64)
	if unit == 0 || err != nil {
		return 0, status.Errorf(codes.InvalidArgument, "invalid grpc-timeout: %s", text)
	}
	return time.Duration(min(max(count, -1), math.MaxInt64/int64(unit))) * unit, nil
}
