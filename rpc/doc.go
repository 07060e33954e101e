// Package rpc lists the RPCs of a node, and has the path that all calls with protobuf messages take.
//
// Table has one row for each RPC, which says who may call it (table.go, rule.go). The gate of package server applies
// it.
//
// Each group of services has a Server. It brings its gate, its budget and its mapping of errors:
//
//	s := rpc.NewServer(rpc.Config{Identify: gate, Budget: budget, RequestBytesMax: bound, Status: rpc.NativeStatus})
//	pb.RegisterKVServer(s.Registrar(grpcServer), service)
//	...
//	grpcServer.GracefulStop()
//	s.Wait()
//
// Package etcdapi has one for etcd's services. A Control has one for the node's own (control.go).
//
// # A call
//
//	call.go          asks the gate who calls, and runs the steps below; it ends a call whose caller loses a right
//	message.go       counts the request against the budget (package admission), then reads, decompresses (gzip.go) and
//	                 decodes it; Config.Admit then checks rights and rates
//	window.go        lets the request wait before it is decoded, if the node is overloaded
//	call_stream.go   reads and decodes each request of a stream
//	answer.go        counts what the handler collects
//	message.go       encodes the response, which counts until it has left
//	stream_send.go   lets the responses of a stream wait for the budget
//	delay.go         slows down the refusals of a flooded rate
//	record.go        tells package calls who has called, for which keys, and how long it took
//	status.go        has the errors of the path, and their statuses for Kiloraft's clients
//
// JSON calls take the same path: package rpc/gateway is a second Transport. grpc_private.go has what the
// path assumes of gRPC beyond its promises.
//
// # Packages
//
// They are in the order in which a call meets them:
//
//	listener    bounds the connections of a port
//	socket      reads and writes connections without waking another thread
//	httpport    serves HTTP, alone or beside gRPC
//	gateway     etcd's API as JSON
//	authn       finds out who calls, and follows that caller's rights
//	admission   bounds the memory of requests and responses
//	await       lets a handler wait for a step of the node
//	calls       records each call of a client
//	audit       the audit log
//	tracing     sends spans to a collector of OpenTelemetry
package rpc
