package server

import (
	"strings"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kiloraft/kiloraft/api"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/storage"
	"github.com/kiloraft/kiloraft/test/kit/clustertest/waittest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// TestPrivilegesWaitForTheFinalization: a node that is rolled back could not decode the record of users and roles.
func TestPrivilegesWaitForTheFinalization(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	config, ctx := testConfig(t), t.Context()
	createClusterAt(t, &config, 1, clusterversion.V15, func(*storage.Engine, *storage.Batch, storage.Identity) {})
	runServer(t, config)
	conn := dial(t, config.Listen, insecure.NewCredentials(), api.DialOptions()...)
	waittest.Until(t, "a role is added", func() bool {
		return errorOf(etcdpb.NewAuthClient(conn).RoleAdd(ctx, &etcdpb.AuthRoleAddRequest{Name: "r"}, grpc.WaitForReady(true))) == nil
	})
	admin, q := pb.NewAdminClient(conn), &pb.PrivilegeRequest{Role: "r", Privilege: "monitor"}
	if _, err := admin.GrantPrivilege(ctx, q); err == nil || !strings.Contains(err.Error(), "upgrade finalize") {
		t.Fatalf("at version 15: %v", err)
	}
	succeed(admin.RevokePrivilege(ctx, q))
	succeed(admin.FinalizeUpgrade(ctx, &pb.FinalizeUpgradeRequest{}))
	waittest.Until(t, "the privilege is granted", func() bool { return errorOf(admin.GrantPrivilege(ctx, q)) == nil })
}
