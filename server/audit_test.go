package server

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/network/certs"
	"github.com/kiloraft/kiloraft/rpc"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// auditLines returns each line of an audit log as "kind action outcome user/certificate/role about".
func auditLines(t *testing.T, content string) (lines []string) {
	for text := range strings.Lines(content[:strings.LastIndex(content, "\n")+1]) {
		var l struct {
			Time                  time.Time
			Kind, Action, Outcome string
			Node                  int
			Who                   map[string]string
			About                 json.RawMessage
		}
		if err := json.Unmarshal([]byte(text), &l); err != nil || l.Time.IsZero() || l.Node != 1 || !strings.HasPrefix(l.Who["address"], "127.0.0.1:") {
			t.Fatalf("%s: %v", text, err)
		}
		lines = append(lines, fmt.Sprintf("%s %s %s %s/%s/%s %s", l.Kind, l.Action, l.Outcome, l.Who["user"], l.Who["certificate"], l.Who["certificate_role"], l.About))
	}
	return lines
}

func TestAuditLogHasEveryKindOfEventAndNoSecret(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	n, ctx := startSecureServer(t, func(c *Config) { c.AuditLog = path }), t.Context()
	admin, app := n.connect(certs.Admin), n.connect(certs.Client)
	var wanted []string // beginnings of lines
	expect := func(line string) { wanted = append(wanted, line) }
	withToken := func(token string) context.Context { return metadata.AppendToOutgoingContext(ctx, "token", token) }

	for _, m := range n.rpc.GetServiceInfo()[pb.Admin_ServiceDesc.ServiceName].Methods {
		method := "/" + pb.Admin_ServiceDesc.ServiceName + "/" + m.Name
		_, _ = callEmpty(ctx, admin, m, method), callEmpty(ctx, app, m, method)
		if rpc.Table[method].Has(rpc.Routine) {
			expect("routine Admin." + m.Name)
		} else {
			expect("change Admin." + m.Name)
		}
		expect("refusal Admin." + m.Name + " refused /client/client")
	}
	succeed(pb.NewAdminClient(admin).SetSetting(ctx, &pb.SetSettingRequest{Name: "kv.retention", Value: "30m"}))
	expect(`change Admin.SetSetting ok /admin/admin {"setting":"kv.retention","set_to":"30m"}`)
	succeed(pb.NewAdminClient(admin).ResetSetting(ctx, &pb.ResetSettingRequest{Name: "kv.retention"}))
	expect(`change Admin.ResetSetting ok /admin/admin {"setting":"kv.retention"}`)

	users := etcdpb.NewAuthClient(admin)
	for _, name := range []string{"root", "alice"} {
		succeed(users.UserAdd(ctx, &etcdpb.AuthUserAddRequest{Name: name, Password: name + "-secret"}))
	}
	expect(`change Auth.UserAdd ok /admin/admin {"user":"alice"}`)
	succeed(users.UserGrantRole(ctx, &etcdpb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
	expect(`change Auth.UserGrantRole ok /admin/admin {"user":"root","role":"root"}`)
	succeed(users.AuthEnable(ctx, &etcdpb.AuthEnableRequest{}))
	expect(`change Auth.AuthEnable ok /admin/admin`)

	users = etcdpb.NewAuthClient(app)
	logIn := func(name, password string) string {
		r, _ := users.Authenticate(ctx, &etcdpb.AuthenticateRequest{Name: name, Password: password})
		return r.GetToken()
	}
	rootToken, aliceToken := logIn("root", "root-secret"), logIn("alice", "alice-secret")
	root, alice := withToken(rootToken), withToken(aliceToken)
	logIn("alice", "wrong-secret")
	expect(`refusal Auth.Authenticate refused /client/client {"user":"alice"}`)
	logIn("alice-secret", "alice") // the fields are swapped

	succeed(users.RoleAdd(root, &etcdpb.AuthRoleAddRequest{Name: "r"}))
	_, _ = users.RoleAdd(root, &etcdpb.AuthRoleAddRequest{Name: "r"})
	expect(`change Auth.RoleAdd failed root/client/client {"role":"r"}`)
	succeed(users.RoleGrantPermission(root, &etcdpb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{Key: []byte("a"), RangeEnd: []byte("b")}}))
	expect(`change Auth.RoleGrantPermission ok root/client/client {"role":"r","access":"read","key":"a","range_end":"b"}`)
	succeed(users.RoleRevokePermission(root, &etcdpb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("a"), RangeEnd: []byte("b")}))
	expect(`change Auth.RoleRevokePermission ok root/client/client {"role":"r","key":"a","range_end":"b"}`)
	_, _ = users.UserChangePassword(alice, &etcdpb.AuthUserChangePasswordRequest{Name: "root", Password: "new-secret"})
	expect(`refusal Auth.UserChangePassword refused alice/client/client`)

	kv, put := etcdpb.NewKVClient(app), &etcdpb.PutRequest{Key: []byte("k"), Value: []byte("value-secret")}
	revision := succeed(kv.Put(root, put)).Header.Revision
	succeed(kv.Compact(root, &etcdpb.CompactionRequest{Revision: revision}))
	expect(fmt.Sprintf(`compaction KV.Compact ok root/client/client {"revision":%d}`, revision))
	snapshot := succeed(etcdpb.NewMaintenanceClient(app).Snapshot(root, &etcdpb.SnapshotRequest{}))
	for _, err := snapshot.Recv(); err != io.EOF; _, err = snapshot.Recv() {
		succeed(0, err)
	}
	expect(`change Maintenance.Snapshot ok root/client/client`)

	_, _ = kv.Put(alice, put)
	expect(`refusal KV.Put refused alice/client/client {"key":"k"}`)
	_, _ = kv.Range(withToken("forged-secret"), &etcdpb.RangeRequest{Key: []byte("k")})
	expect(`refusal KV.Range refused /client/client`)
	watch := succeed(etcdpb.NewWatchClient(app).Watch(alice))
	succeed(0, watch.Send(&etcdpb.WatchRequest{RequestUnion: &etcdpb.WatchRequest_CreateRequest{CreateRequest: &etcdpb.WatchCreateRequest{Key: []byte("k")}}}))
	expect(`refusal Watch.Watch refused alice/client/client {"key":"k"}`)
	leases := etcdpb.NewLeaseClient(app)
	lease := succeed(leases.LeaseGrant(root, &etcdpb.LeaseGrantRequest{TTL: 600})).ID
	succeed(kv.Put(root, &etcdpb.PutRequest{Key: put.Key, Lease: lease}))
	_, _ = leases.LeaseRevoke(alice, &etcdpb.LeaseRevokeRequest{ID: lease})
	expect(`refusal Lease.LeaseRevoke refused alice/client/client`)
	native := succeed(client.Open(ctx, client.Options{Endpoints: []string{n.address}, CertsDir: n.dir, CertName: "client", User: "alice", Password: "alice-secret"}))
	defer native.Close()
	_, _ = native.Put(ctx, put.Key, put.Value)
	expect(`refusal native put refused alice/client/client`)
	_, _ = etcdpb.NewKVClient(dial(t, n.address, credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}))).Put(ctx, put)
	expect(`refusal handshake refused //`)

	var content string
	for deadline := time.Now().Add(time.Minute); len(wanted) > 0; time.Sleep(10 * time.Millisecond) {
		content = string(succeed(os.ReadFile(path)))
		for _, line := range auditLines(t, content) {
			wanted = slices.DeleteFunc(wanted, func(beginning string) bool { return strings.HasPrefix(line, beginning) })
		}
		if len(wanted) > 0 && time.Now().After(deadline) {
			t.Fatalf("the log lacks\n%s\nin\n%s", strings.Join(wanted, "\n"), content)
		}
	}
	for _, secret := range []string{"secret", "$2a$", rootToken, aliceToken} {
		if strings.Contains(content, secret) {
			t.Errorf("the log has %q:\n%s", secret, content)
		}
	}
}
