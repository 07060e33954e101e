package restore

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
	"github.com/kiloraft/kiloraft/test/kit/clustertest"
)

// Other clients may not grant, renew or revoke the leases of keys with a TTL.
func TestReplaceControlsSharedLeases(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), newSite(t, clustertest.Config{})
	s.put("login", "", client.WithTTL(time.Hour))
	present := must(s.root.Get(ctx, []byte("login"))).Lease
	saved := bulkload.Lease{ID: present ^ 1, TTL: time.Hour}
	set := leaseSet{target: bulkload.Target{Client: s.root}, saved: []bulkload.Lease{saved}}
	surplus := must(set.grantMissing(ctx))
	must(0, set.renew(ctx, 0))
	must(0, set.revoke(ctx, surplus))
	if left := must(listLeases(ctx, set.target)); len(left) != 1 || left[saved.ID] != saved.TTL {
		t.Errorf("the cluster has the leases %v, want %v", left, saved)
	}
}
