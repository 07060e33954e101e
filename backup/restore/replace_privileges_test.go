package restore

import (
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

func TestReplaceResetsPrivileges(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	s.put("k", "v")
	for _, role := range []string{"app", "oncall"} {
		must(s.auth.RoleAdd(ctx, &etcdpb.AuthRoleAddRequest{Name: role}))
	}
	must(s.admin.GrantPrivilege(ctx, &pb.PrivilegeRequest{Role: "oncall", Privilege: "monitor"}))
	s.backUpOnce()
	want := s.content()
	must(s.admin.GrantPrivilege(ctx, &pb.PrivilegeRequest{Role: "app", Privilege: "backup"}))
	must(s.auth.RoleDelete(ctx, &etcdpb.AuthRoleDeleteRequest{Role: "oncall"}))
	must(s.replace(s.asRoot(s.files, repository.Goal{})))
	s.expectContent(want)
}
