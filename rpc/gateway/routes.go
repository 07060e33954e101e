package gateway

import (
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/kiloraft/kiloraft/api/concurrencypb"
)

// Prefixes are the beginnings of all paths: that of etcd's proto files, and those that older clients use instead.
var Prefixes = []string{"/v3/", "/v3beta/", "/v3alpha/"}

// Route is a path that takes a POST.
type Route struct {
	Path   string // "/v3/kv/put"
	Method string // "/etcdserverpb.KV/Put"

	request, response protoreflect.MessageType
}

// Routes returns etcd's routes, under each of Prefixes. No other service than these can be reached through the Gateway of New.
func Routes() (routes []Route) {
	for _, file := range []protoreflect.FileDescriptor{
		pb.File_rpc_proto, concurrencypb.File_api_concurrencypb_lock_proto, concurrencypb.File_api_concurrencypb_election_proto,
	} {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				routes = append(routes, routesOf(methods.Get(j))...)
			}
		}
	}
	return routes
}

func routesOf(m protoreflect.MethodDescriptor) (routes []Route) {
	for _, path := range pathsOf(m) {
		for _, prefix := range Prefixes {
			routes = append(routes, newRoute(prefix+strings.TrimPrefix(path, Prefixes[0]), m))
		}
	}
	return routes
}

// RoutesOf returns a route for each method of a service. Its path is prefix and the method's name.
func RoutesOf(prefix string, service protoreflect.ServiceDescriptor) (routes []Route) {
	for i := range service.Methods().Len() {
		m := service.Methods().Get(i)
		routes = append(routes, newRoute(prefix+string(m.Name()), m))
	}
	return routes
}

func newRoute(path string, m protoreflect.MethodDescriptor) Route {
	return Route{Path: path, Method: "/" + string(m.Parent().FullName()) + "/" + string(m.Name()), request: typeOf(m.Input()), response: typeOf(m.Output())}
}

// pathsOf returns the paths in a method's annotation. A method without one has /v3/service/method, which is what etcd gives those
// of Lock and Election.
func pathsOf(m protoreflect.MethodDescriptor) []string {
	rule := proto.GetExtension(m.Options(), annotations.E_Http).(*annotations.HttpRule)
	if rule == nil {
		return []string{Prefixes[0] + strings.ToLower(string(m.Parent().Name()+"/"+m.Name()))}
	}
	paths := []string{rule.GetPost()}
	for _, further := range rule.AdditionalBindings {
		paths = append(paths, further.GetPost())
	}
	return paths
}

func typeOf(message protoreflect.MessageDescriptor) protoreflect.MessageType {
	t, err := protoregistry.GlobalTypes.FindMessageByName(message.FullName())
	if err != nil {
		panic(err)
	}
	return t
}
