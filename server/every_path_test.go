package server

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc/gateway"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// What a caller may do without a right. The lists are independent of rpc.Table, so a new RPC is expected to be denied.
var (
	openToStrangers = []string{"/etcdserverpb.Auth/Authenticate", "/etcdserverpb.Auth/AuthStatus",
		"/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/List", "/grpc.health.v1.Health/Watch",
		api.OperationsStreamMethod, // replica's tests find each kind of command denied
	}
	openToUsers = []string{"/etcdserverpb.Cluster/MemberList", "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Maintenance/Alarm",
		"/etcdserverpb.Lease/LeaseGrant", "/kiloraft.v1.Cluster/Info", api.RelayMethod,
		"/kiloraft.v1.Diagnosis/ListPrivileges",
	}
)

// hostileRequest returns a request that names the key "secret", the user or role "root" and a lease wherever it can.
func hostileRequest(kind protoreflect.MessageDescriptor, lease int64, depth int) *dynamicpb.Message {
	m := dynamicpb.NewMessage(kind)
	for i := range kind.Fields().Len() {
		var value protoreflect.Value
		switch f := kind.Fields().Get(i); {
		case f.IsMap(), f.ContainingOneof() != nil && m.WhichOneof(f.ContainingOneof()) != nil, strings.HasSuffix(string(f.Name()), "end"):
			continue
		case f.Kind() == protoreflect.BytesKind:
			value = protoreflect.ValueOf([]byte("secret"))
		case f.Kind() == protoreflect.StringKind:
			value = protoreflect.ValueOf("root")
		case f.Name() == "ID" && f.Kind() == protoreflect.Int64Kind:
			value = protoreflect.ValueOf(lease)
		case f.Name() == "keys" && f.Kind() == protoreflect.BoolKind:
			value = protoreflect.ValueOf(true)
		case f.Kind() == protoreflect.MessageKind && depth < 3:
			value = protoreflect.ValueOf(hostileRequest(f.Message(), lease, depth+1))
		default:
			continue
		}
		if f := kind.Fields().Get(i); f.IsList() {
			m.Mutable(f).List().Append(value)
		} else {
			m.Set(f, value)
		}
	}
	return m
}

// describeMethod returns nil for a stream of raw frames.
func describeMethod(method string) protoreflect.MethodDescriptor {
	d, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(method[1:], "/", ".")))
	m, _ := d.(protoreflect.MethodDescriptor)
	return m
}

// firstAnswer returns the error of a call, or that with which its first response refuses a watch.
func firstAnswer(ctx context.Context, conn *grpc.ClientConn, method string, lease int64) error {
	m := describeMethod(method)
	if m == nil {
		return callEmpty(ctx, conn, grpc.MethodInfo{IsClientStream: true}, method)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	if err != nil {
		return err
	}
	_, _ = s.SendMsg(hostileRequest(m.Input(), lease, 0)), s.CloseSend() // RecvMsg has their errors
	response := succeed(protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())).New().Interface()
	err = s.RecvMsg(response)
	for _, refusal := range []error{rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCInvalidAuthToken} {
		if w, ok := response.(*etcdpb.WatchResponse); ok && w.Canceled && w.WatchId == -1 && w.CancelReason == refusal.Error() {
			return refusal
		}
	}
	return err
}

// TestEveryPathIsDenied asks for another's key, lease and user by every RPC of a node and every route of its gateway.
func TestEveryPathIsDenied(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n := startSecureServer(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	adminConn, conn := n.connect(certs.Admin), n.connect(certs.Client)
	kv, leases, users := etcdpb.NewKVClient(adminConn), etcdpb.NewLeaseClient(adminConn), clientv3.NewAuthFromAuthClient(etcdpb.NewAuthClient(adminConn), nil)
	enableAuthOverJSON(newWebClient(t, n.address, n.tlsConfig("client.admin")))
	succeed(users.UserAdd(ctx, "app", "password"))
	succeed(users.RoleAdd(ctx, "app"))
	succeed(users.UserGrantRole(ctx, "app", "app"))
	for _, keys := range [][2]string{{"\x00", "secret"}, {"secret\x00", "secret/"}, {"secret0", "\x00"}} { // all but the key, and the lock of its name
		succeed(users.RoleGrantPermission(ctx, "app", keys[0], keys[1], clientv3.PermissionType(clientv3.PermReadWrite)))
	}
	lease := succeed(leases.LeaseGrant(ctx, &etcdpb.LeaseGrantRequest{TTL: 3600})).ID
	succeed(kv.Put(ctx, &etcdpb.PutRequest{Key: []byte("secret"), Value: []byte("value"), Lease: lease}))
	state := func() []proto.Message {
		all := succeed(kv.Range(ctx, &etcdpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}))
		policy := (*etcdpb.AuthStatusResponse)(succeed(users.AuthStatus(ctx)))
		all.Header, policy.Header = nil, nil
		return []proto.Message{all, policy}
	}
	before := state()

	token := succeed(users.Authenticate(ctx, "app", "password")).Token
	for _, caller := range []struct {
		name, token string
		may         []string
	}{
		{"a certificate of no user", "", openToStrangers},
		{"a forged token", token[:10] + strings.ToUpper(token[10:]), openToStrangers},
		{"a user with all other keys", token, slices.Concat(openToStrangers, openToUsers)},
	} {
		ctx, web := ctx, newWebClient(t, n.address, n.tlsConfig("client.client"))
		if caller.token != "" {
			ctx, web = metadata.AppendToOutgoingContext(ctx, "token", caller.token), web.with("Authorization", caller.token)
		}
		for service, info := range n.rpc.GetServiceInfo() {
			for _, m := range info.Methods {
				method := "/" + service + "/" + m.Name
				if method == api.OperationsStreamMethod {
					continue
				}
				err := firstAnswer(ctx, conn, method, lease)
				if denied := status.Code(err) == codes.PermissionDenied || status.Code(err) == codes.Unauthenticated; denied == slices.Contains(caller.may, method) {
					t.Errorf("%s calls %s: %v", caller.name, method, err)
				}
			}
		}
		for _, route := range gateway.Routes() {
			request := succeed(protojson.Marshal(hostileRequest(describeMethod(route.Method).Input(), lease, 0)))
			answer := string(succeed(io.ReadAll(web.send(route.Path, strings.NewReader(string(request))).Body)))
			denied := strings.Contains(answer, fmt.Sprintf(`"code":%d`, codes.Unauthenticated)) || strings.Contains(answer, "permission denied") ||
				strings.Contains(answer, `"canceled":true,"cancel_reason":"`+rpctypes.ErrGRPCInvalidAuthToken.Error())
			if denied == slices.Contains(caller.may, route.Method) || strings.Contains(answer, `"value"`) {
				t.Errorf("%s posts to %s: %s", caller.name, route.Path, answer)
			}
		}
	}
	if after := state(); !slices.EqualFunc(before, after, proto.Equal) {
		t.Errorf("the store had %v, and has %v", before, after)
	}
}
