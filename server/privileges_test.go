package server

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/admin/console"
	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/client/login"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/rpc/gateway"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// What each privilege adds to openToUsers, by the last part of the service's name. The lists are independent of
// rpc.Table, so a new RPC is expected to be denied.
var (
	openToViewers = strings.Fields(`Cluster/Status Cluster/ListNodes Cluster/ListShards Cluster/ListSettings
		Cluster/ListLimits Cluster/ListPins`)
	openToMonitor = slices.Concat(openToViewers, strings.Fields(`Cluster/History Cluster/HeatMap Cluster/ListOperations
		Cluster/ExplainPlacement Diagnosis/Callers Diagnosis/Certificates Debug/Capture Standby/Get`))
	openToOperate = slices.Concat(openToMonitor, strings.Fields(`Diagnosis/PlanSplit Admin/ChangeReplicas Admin/DrainNode
		Admin/DecommissionNode Admin/CancelOperation Admin/TransferLeader Admin/SetSetting Admin/SetLimit
		Admin/ResetSetting
		Admin/RemoveLimit Admin/SetPin Admin/RemovePin Admin/CheckShard Admin/SplitShard Admin/MergeShards
		Admin/MergePrefix Admin/ScatterPrefix Admin/UnsplitShards Admin/ScatterShards Admin/FinalizeUpgrade
		Cluster/MemberRemove Maintenance/Defragment Maintenance/MoveLeader`))
	openToBackup = slices.Concat(openToViewers, strings.Fields(`Admin/ExportPolicy Admin/ExportLeases Admin/GetBackup
		Admin/UpdateBackup Admin/StopBackup Admin/GetRestore
		KV/Range KV/RangeStream KV/Txn Watch/Watch Cluster/Usage Election/Leader Election/Observe Lease/LeaseTimeToLive
		Lease/LeaseLeases`))
	openTo = map[string][]string{"none": nil, "monitor": openToMonitor, "operate": openToOperate, "backup": openToBackup}
)

func shortName(method string) string { return method[strings.LastIndexByte(method, '.')+1:] }

// privilegedServer has authentication on, and a user and a role for each key of openTo.
type privilegedServer struct {
	*secureServer
	ctx         context.Context
	admin, conn *grpc.ClientConn // conn has a client's certificate
	users       clientv3.Auth
	tokens      map[string]string
}

func startPrivilegedServer(t *testing.T, changes ...func(*Config)) *privilegedServer {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	n := &privilegedServer{secureServer: startSecureServer(t, changes...), ctx: ctx, tokens: map[string]string{}}
	n.admin, n.conn = n.connect(certs.Admin), n.connect(certs.Client)
	n.users = clientv3.NewAuthFromAuthClient(etcdpb.NewAuthClient(n.admin), nil)
	enableAuthOverJSON(newWebClient(t, n.address, n.tlsConfig("client.admin")))
	n.tokens["root"] = succeed(n.users.Authenticate(ctx, "root", "secret")).Token
	for name := range openTo {
		succeed(n.users.UserAdd(ctx, name, "password"))
		succeed(n.users.RoleAdd(ctx, name))
		succeed(n.users.UserGrantRole(ctx, name, name))
		if name != "none" {
			succeed(pb.NewAdminClient(n.admin).GrantPrivilege(ctx, &pb.PrivilegeRequest{Role: name, Privilege: name}))
		}
		n.tokens[name] = succeed(n.users.Authenticate(ctx, name, "password")).Token
	}
	return n
}

func (n *privilegedServer) as(user string) context.Context {
	return metadata.AppendToOutgoingContext(n.ctx, "token", n.tokens[user])
}

func (n *privilegedServer) web(user, address string) webClient {
	return newWebClient(n.t, address, n.tlsConfig("client.client")).with("Authorization", n.tokens[user])
}

func (n *privilegedServer) put(key string, lease int64) {
	succeed(etcdpb.NewKVClient(n.admin).Put(n.ctx, &etcdpb.PutRequest{Key: []byte(key), Value: []byte("v"), Lease: lease}))
}

func isDenied(err error) bool { return status.Code(err) == codes.PermissionDenied }

// TestEveryPathAgainstEachPrivilege calls every RPC and every route with each privilege, and with none.
func TestEveryPathAgainstEachPrivilege(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n := startPrivilegedServer(t)
	lease := succeed(etcdpb.NewLeaseClient(n.admin).LeaseGrant(n.ctx, &etcdpb.LeaseGrantRequest{TTL: 3600})).ID
	n.put("secret", lease)
	n.put("secret/leader", lease)
	state := func() []proto.Message {
		all := succeed(etcdpb.NewKVClient(n.admin).Range(n.ctx, &etcdpb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}))
		all.Header = nil
		return []proto.Message{all, succeed(pb.NewAdminClient(n.admin).ExportPolicy(n.ctx, &pb.ExportPolicyRequest{}))}
	}
	before := state()

	for user, opened := range openTo {
		may := func(method string) bool {
			return slices.Contains(slices.Concat(openToStrangers, openToUsers), method) ||
				slices.Contains(opened, shortName(method))
		}
		for method, rule := range rpc.Table {
			m := describeMethod(method)
			if rule.Privileges() != 0 && (m == nil || m.IsStreamingClient() || m.IsStreamingServer()) {
				t.Errorf("%s has a privilege, and the responses of a stream are not filtered", method)
			}
			if method == api.OperationsStreamMethod { // replica's tests find each kind of command denied without rights
				continue
			}
			var err error
			if may(method) && rule.Privileges() != 0 { // a request without keys, which need rights of their own
				err = callEmpty(n.as(user), n.conn, grpc.MethodInfo{}, method)
			} else {
				err = firstAnswer(n.as(user), n.conn, method, lease)
			}
			if isDenied(err) == may(method) {
				t.Errorf("%s calls %s: %v", user, method, err)
			}
		}
		web := n.web(user, n.address)
		for _, route := range slices.Concat(gateway.Routes(), console.Routes()) {
			request := string(succeed(protojson.Marshal(hostileRequest(describeMethod(route.Method).Input(), lease, 0))))
			if may(route.Method) && rpc.Table[route.Method].Privileges() != 0 {
				request = "{}"
			}
			response := web.send(route.Path, strings.NewReader(request))
			var first [300]byte // a stream may stay open
			length, _ := io.ReadAtLeast(response.Body, first[:], 1)
			_ = response.Body.Close()
			denied := response.StatusCode == http.StatusForbidden || strings.Contains(string(first[:length]), "permission denied")
			if denied == may(route.Method) {
				t.Errorf("%s posts to %s: %s %s", user, route.Path, response.Status, first[:length])
			}
		}
		monitors := user == "monitor" || user == "operate"
		codeIf := map[bool]int{true: http.StatusOK, false: http.StatusForbidden}
		web.expect("/console/api/WhoAmI", "", http.StatusOK, fmt.Sprintf(`"monitor":%v`, monitors))
		web.expect("/console/api/Doctor", "", codeIf[monitors], "")
		web.expect("/console/api/List", `{"delimiter":"Lw=="}`, codeIf[user == "backup"], "")
		web.expect("/console/api/Versions", `{"key":"c2VjcmV0","revision":"3"}`, codeIf[user == "backup"], "")
		n.web(user, n.http).expect("/debug/pprof/heap", "", http.StatusForbidden, "")
	}
	if after := state(); !slices.EqualFunc(before, after, proto.Equal) {
		t.Errorf("the keys and the policy were %v, and are %v", before, after)
	}

	// Root has all privileges, and no more than them and its own calls. A node has none, although it can sign tokens.
	node := n.connect(certs.Node)
	for method, rule := range rpc.Table {
		if !rule.Has(rpc.Admins) || rule.Has(rpc.Users) {
			continue
		}
		if err := callEmpty(n.as("root"), n.conn, grpc.MethodInfo{}, method); isDenied(err) != (rule.Privileges() == 0) {
			t.Errorf("root calls %s: %v", method, err)
		}
		if err := callEmpty(n.as("root"), node, grpc.MethodInfo{}, method); !isDenied(err) {
			t.Errorf("a node calls %s with root's token: %v", method, err)
		}
	}
}

// TestPrivilegesShowNoKeys puts a name into everything that an operator sees, and looks for it in every response.
func TestPrivilegesShowNoKeys(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	const name = "classified"
	n := startPrivilegedServer(t)
	admin, key := pb.NewAdminClient(n.admin), func(rest string) []byte { return []byte(name + rest) }
	succeed(n.users.RoleGrantPermission(n.ctx, "operate", "own/", "own0", clientv3.PermissionType(clientv3.PermRead)))
	succeed(admin.SplitShard(n.ctx, &pb.SplitShardRequest{Keys: [][]byte{key("/\"b` " + name), []byte("own/m")}}))
	succeed(admin.SetLimit(n.ctx, &pb.SetLimitRequest{Prefix: key("/limited/"), Keys: new(uint64(1))}))
	succeed(admin.SetPin(n.ctx, &pb.SetPinRequest{Pin: &pb.Pin{Prefix: key("/pinned/"), Nodes: []uint64{1}}}))
	succeed(admin.PutPrefixRestore(n.ctx, &pb.PutPrefixRestoreRequest{Restore: &pb.PrefixRestore{
		Target: key("/restored/"), Identity: name, Command: "kiloraft restore --prefix '` " + name + "'"}}))
	n.put(name+"/limited/1", 0)
	waittest.Until(t, "the status names the quota and a hot key", func() bool {
		for range 50 {
			n.put(name+"/hot", 0)
		}
		s := succeed(pb.NewClusterClient(n.admin).Status(n.ctx, &pb.StatusRequest{Shards: true}))
		return len(s.Limits) > 0 && strings.Contains(s.String(), "hot_keys")
	})
	shards := succeed(pb.NewClusterClient(n.admin).ListShards(n.ctx, &pb.ListShardsRequest{})).Shards

	type call struct{ method, request string }
	quoted := func(key string) string { return `"` + base64.StdEncoding.EncodeToString([]byte(key)) + `"` }
	calls := []call{
		{pb.Cluster_Status_FullMethodName, `{"shards":true}`},
		{pb.Cluster_History_FullMethodName, `{"events":true}`},
		{pb.Cluster_ExplainPlacement_FullMethodName, `{"node":1}`},
		{pb.Debug_Capture_FullMethodName, `{"kind":"metrics"}`},
		{pb.Admin_SplitShard_FullMethodName, `{"keys":[` + quoted("a") + `],"dry_run":true}`},
		{pb.Admin_MergeShards_FullMethodName, `{"key":` + quoted("a") + `}`},
		{pb.Admin_MergePrefix_FullMethodName, `{"prefix":` + quoted("c") + `,"dry_run":true}`},
		{pb.Admin_UnsplitShards_FullMethodName, `{"all":true,"dry_run":true}`},
		{pb.Admin_DecommissionNode_FullMethodName, `{"node":1,"dry_run":true}`},
		{pb.Diagnosis_PlanSplit_FullMethodName, `{"prefix":` + quoted("c") + `,"parts":2}`},
	}
	for _, sh := range shards {
		request := fmt.Sprintf(`{"shard":%d}`, sh.Descriptor_.Id)
		calls = append(calls, call{pb.Cluster_ExplainPlacement_FullMethodName, request},
			call{pb.Diagnosis_PlanSplit_FullMethodName, request})
	}
	for method, rule := range rpc.Table {
		if rule.Has(rpc.Monitor) {
			calls = append(calls, call{method, "{}"})
		}
	}
	outcome := func(user string, c call) string {
		m := describeMethod(c.method)
		request, response := dynamicpb.NewMessage(m.Input()), dynamicpb.NewMessage(m.Output())
		if err := protojson.Unmarshal([]byte(c.request), request); err != nil {
			t.Fatal(err)
		}
		err := n.conn.Invoke(n.as(user), c.method, request, response)
		return fmt.Sprintf("%s %s", succeed(proto.Marshal(response)), succeed(proto.Marshal(status.Convert(err).Proto())))
	}
	var shownToRoot []string
	for _, c := range calls {
		if strings.Contains(outcome("root", c), name) {
			shownToRoot = append(shownToRoot, shortName(c.method))
		}
		for _, user := range []string{"monitor", "operate"} {
			if text := outcome(user, c); strings.Contains(text, name) {
				t.Errorf("%s calls %v, and gets %q", user, c, text)
			}
		}
	}
	for _, method := range strings.Fields(`Cluster/Status Cluster/ListShards Cluster/ListLimits Cluster/ListPins
		Cluster/HeatMap Cluster/ExplainPlacement Diagnosis/Callers Diagnosis/PlanSplit Admin/SplitShard
		Admin/MergeShards Admin/MergePrefix Admin/UnsplitShards`) {
		if !slices.Contains(shownToRoot, method) {
			t.Errorf("%s shows no key to root either, so it is not tested", method)
		}
	}
	list := call{pb.Cluster_ListShards_FullMethodName, "{}"}
	if !strings.Contains(outcome("operate", list), "own/m") || strings.Contains(outcome("monitor", list), "own/m") {
		t.Error("a boundary is not shown to exactly those who may read it")
	}

	// Root comes first, so that its findings are in the node's cache.
	n.web("root", n.address).expect("/console/api/Doctor", "", http.StatusOK, name)
	web := n.web("monitor", n.address)
	for path, says := range map[string]string{"/console/api/Doctor": "(hidden", "/console/api/Status": "(hidden", "/metrics": "kiloraft_"} {
		if text := web.expect(path, "", http.StatusOK, says); strings.Contains(text, name) {
			t.Errorf("%s has %s", path, text)
		}
	}
}

// TestOperateLeadsNoFurther tries the requests that a method of the privilege takes only from others.
func TestOperateLeadsNoFurther(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n := startPrivilegedServer(t)
	ctx, admin := n.as("operate"), pb.NewAdminClient(n.conn)
	for _, s := range succeed(pb.NewClusterClient(n.conn).ListSettings(ctx, &pb.ListSettingsRequest{})).Settings {
		q := &pb.SetSettingRequest{Name: s.Name, Value: s.Value}
		forRoot := s.Name == catalog.LogLevel || s.Name == catalog.KVTrustClocks || strings.HasPrefix(s.Name, "auth.")
		if _, err := admin.SetSetting(ctx, q); isDenied(err) != forRoot || (!forRoot && err != nil) {
			t.Errorf("setting %s: %v", s.Name, err)
		} else if forRoot {
			succeed(admin.SetSetting(n.as("root"), q))
		}
		_, err := admin.ResetSetting(ctx, &pb.ResetSettingRequest{Name: s.Name})
		if isDenied(err) != forRoot || (!forRoot && err != nil) {
			t.Errorf("resetting %s: %v", s.Name, err)
		}
	}
	succeed(n.users.RoleGrantPermission(n.ctx, "operate", "own/", "own0", clientv3.PermissionType(clientv3.PermRead)))
	for prefix, denied := range map[string]bool{"own/": false, "own": true, "secret/": true} {
		_, heat := pb.NewClusterClient(n.conn).HeatMap(ctx, &pb.HeatMapRequest{Prefix: []byte(prefix)})
		_, plan := pb.NewDiagnosisClient(n.conn).PlanSplit(ctx, &pb.PlanSplitRequest{Prefix: []byte(prefix), Parts: 2})
		if isDenied(heat) != denied || isDenied(plan) != denied || (!denied && (heat != nil || plan != nil)) {
			t.Errorf("the prefix %s: %v; %v", prefix, heat, plan)
		}
	}
	for _, q := range []*pb.ListShardsRequest{{Key: []byte("secret/")}, {Prefix: []byte("secret/")}} {
		succeed(pb.NewClusterClient(n.conn).ListShards(ctx, q))
		if _, err := pb.NewClusterClient(n.conn).ListShards(n.as("monitor"), q); !isDenied(err) {
			t.Errorf("monitor searches for %v: %v", q, err)
		}
	}
	if _, err := standbypb.NewStandbyClient(n.conn).Get(ctx, &standbypb.GetRequest{Settle: true}); !isDenied(err) {
		t.Errorf("settling the standby: %v", err)
	}
	_, err := admin.RemoveLimit(ctx, &pb.RemoveLimitRequest{Prefix: []byte("(hidden-1)")})
	expectError(t, "a label for a prefix", err, codes.InvalidArgument, nil)
}

func TestPrivilegesComeAndGo(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	n := startPrivilegedServer(t, func(c *Config) { c.AuditLog = path })
	admin, operate := pb.NewAdminClient(n.conn), &pb.PrivilegeRequest{Role: "operate", Privilege: "operate"}
	split := func(user string) error {
		return errorOf(admin.SplitShard(n.as(user), &pb.SplitShardRequest{Keys: [][]byte{[]byte("m")}}))
	}
	listed := func(user string) (roles []string) {
		for _, r := range succeed(pb.NewDiagnosisClient(n.conn).ListPrivileges(n.as(user), &pb.ListPrivilegesRequest{})).Roles {
			roles = append(roles, r.Role+":"+strings.Join(r.Privileges, ","))
		}
		return roles
	}
	if all := listed("root"); len(all) != 3 || !slices.Equal(listed("monitor"), []string{"monitor:monitor"}) || listed("none") != nil {
		t.Errorf("root sees %v, and monitor %v", all, listed("monitor"))
	}

	// etcd's calls neither show nor drop a privilege.
	users := etcdpb.NewAuthClient(n.admin)
	succeed(users.RoleGrantPermission(n.ctx, &etcdpb.AuthRoleGrantPermissionRequest{Name: "operate", Perm: &authpb.Permission{Key: []byte("k")}}))
	succeed(users.RoleRevokePermission(n.ctx, &etcdpb.AuthRoleRevokePermissionRequest{Role: "operate", Key: []byte("k")}))
	for _, role := range []string{"operate", "backup"} {
		if shown := succeed(users.RoleGet(n.ctx, &etcdpb.AuthRoleGetRequest{Role: role})).Perm; len(shown) > 0 {
			t.Errorf("%s has the permissions %v", role, shown)
		}
	}
	exported := succeed(admin.ExportPolicy(n.as("backup"), &pb.ExportPolicyRequest{}))
	if err := split("operate"); err != nil || succeed(auth.DecodeExport(exported.Policy)).Privileges("operate") != auth.Operate {
		t.Errorf("the privilege is gone: %v", err)
	}

	for _, changed := range []bool{true, false} {
		if r := succeed(admin.RevokePrivilege(n.as("root"), operate)); r.Changed != changed || len(r.Privileges) > 0 {
			t.Errorf("a revocation returns %v", r)
		}
		if err := split("operate"); !isDenied(err) || !strings.Contains(err.Error(), "grant-privilege ROLE operate") {
			t.Errorf("after the revocation: %v", err)
		}
	}
	for _, q := range []*pb.PrivilegeRequest{{Role: "root", Privilege: "backup"}, {Role: "operate", Privilege: "all"}} {
		expectError(t, q.String(), errorOf(admin.RevokePrivilege(n.as("root"), q)), codes.InvalidArgument, nil)
	}

	watch := succeed(etcdpb.NewWatchClient(n.conn).Watch(n.as("backup")))
	create := &etcdpb.WatchRequest_CreateRequest{CreateRequest: &etcdpb.WatchCreateRequest{Key: []byte("k")}}
	if err := watch.Send(&etcdpb.WatchRequest{RequestUnion: create}); err != nil || succeed(watch.Recv()).Canceled {
		t.Fatalf("a backup cannot watch: %v", err)
	}
	succeed(admin.RevokePrivilege(n.as("root"), &pb.PrivilegeRequest{Role: "backup", Privilege: "backup"}))
	n.put("k", 0)
	if r, err := watch.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("a watch goes on after the revocation: %v, %v", r, err)
	}

	// While authentication is off, a client's certificate names no user.
	succeed(admin.GrantPrivilege(n.as("root"), operate))
	succeed(n.users.AuthDisable(n.ctx))
	if err := split("operate"); !isDenied(err) {
		t.Errorf("with authentication off: %v", err)
	}
	for _, want := range []string{
		`"action":"Admin.RevokePrivilege","about":{"role":"operate","privilege":"operate"},"outcome":"ok"`,
		`"kind":"change","node":1,"who":{"user":"operate"`, `"kind":"refusal","node":1,"who":{"user":"operate"`,
	} {
		waittest.Until(t, "the audit log has "+want, func() bool { return strings.Contains(string(succeed(os.ReadFile(path))), want) })
	}
}

func TestABackupIsExemptFromRates(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	n, key := startPrivilegedServer(t), []byte("a/k")
	succeed(etcdpb.NewKVClient(n.admin).Put(n.ctx, &etcdpb.PutRequest{Key: key, Value: make([]byte, 1<<20)}))
	succeed(pb.NewAdminClient(n.admin).SetLimit(n.ctx, &pb.SetLimitRequest{Prefix: []byte("a/"), Rate: new(uint64(1))}))
	asUser := login.New("backup", "password").DialOptions()
	plain, backup := n.openNative(certs.Client, asUser...), n.openNative(certs.Client, append(asUser, api.ForBackup())...)
	succeed(plain.Get(n.ctx, key)) // overdraws the bucket by a minute
	_ = untilRefused(t, plain, func(ctx context.Context) error { return errorOf(plain.Get(ctx, key)) })
	if succeed(backup.Get(n.ctx, key)); backup.Router().Stats().RetriesBusy > 0 {
		t.Error("the backup has waited for the rate")
	}
}
