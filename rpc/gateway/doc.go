// Package gateway serves etcd's API as JSON over HTTP, in the shape of etcd's own gateway. docs/etcd/http.md describes it for
// users. The console serves the service Cluster through a gateway of its own (NewFor).
//
//	g := gateway.New(func(ctx context.Context) gateway.Reservation { return etcd.NewReservation(ctx) })
//	etcd.Register(g)
//	mux.Handle("/v3/", g)
//
// The gateway is a second transport for the handlers that package etcdapi registers with gRPC. It turns JSON into the bytes that
// gRPC would have received, and the bytes that gRPC would have sent into JSON. So a JSON call has no path of its own on which a
// check could be missing: gate, rights, budget, monitor and metrics are those of every call.
//
// etcd's generated gateway is not used. It calls its own server over a connection, and so would lend every caller the node's
// certificate. It also reads a whole body before anybody has looked at its caller.
//
// # A call
//
//	routes.go    finds the method of a path
//	gateway.go   makes the call's context: the HTTP connection's peer, and metadata and deadline from the headers
//	request.go   reads a request when the handler asks for it, and decodes it; scan.go finds its end, and bounds depth and fields
//	response.go  encodes a response, and writes it
//	exchange.go  ends the call with its status; errors.go has the shapes of errors
//	websocket.go gives a WebSocket the form of a request and its response
//
// Invariant: no byte of a body is kept before the caller has passed the gate, and before the budget has granted it. A response counts
// until the kernel has taken it. That of a stream waits for the budget (rpc.Translator).
package gateway
