// Package httpport serves HTTP on a node's ports, alone or beside gRPC.
//
//	web := httpport.New(httpport.Config{Handler: httpport.SameOrigin(hosts, routes), AuthInfo: authInfo, Log: log})
//	go rpc.Serve(web.Divert(listener)) // listener is of package certs
//	...
//	web.Shutdown(ctx)
//
// A request's context has gRPC's peer (peer.FromContext), so the code that knows a caller does not tell HTTP from gRPC. It ends
// with the connection.
//
// # Bounds
//
// No client holds a connection for long without progress:
//
//	the head and the body of a request   RequestTimeout; a handler may extend that for its body
//	each 64 KiB of a response            StallTimeout (stall.go)
//	between two requests                 idleTimeout
//
// A response that has nothing to send, such as a quiet watch, stays open. TCP's keep-alives end it if the client's machine is dead.
//
// # HTTP/2
//
// A caller that offers both h2 and http/1.1 gets HTTP/2 from net/http, with the same bounds for each stream (http2.go). Its calls of
// gRPC go on to gRPC's server (bridge.go). gRPC's own clients offer h2 alone, and never pass through this package.
//
// # Browsers
//
// A page of another site can make a browser send requests to a node, with the user's client certificate or from inside the user's
// network. origin.go refuses these.
package httpport
