package standby

import (
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
)

func TestFollowsCompactionsIfItHasNoneOfItsOwn(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	old := a.put("k", "old")
	b.catchUp(a)
	a.put("k", "new")
	b.catchUp(a)
	a.check(a.keys.Compact(a.ctx, a.put("k", "beyond the position")))
	for _, policy := range []string{"retention", "8h", "off", "off"} {
		must(b.admin.SetSetting(b.ctx, &kiloraftpb.SetSettingRequest{Name: catalog.EtcdCompaction, Value: policy}))
		s := b.session(a)
		b.check(s.followCompaction(b.ctx))
		got := must(b.nodes.Status(b.ctx, &kiloraftpb.StatusRequest{})).GetCompactedRevision()
		if (got == uint64(s.position())) != (policy == "off") {
			t.Errorf("%s: compacted up to %d at position %d", policy, got, s.position())
		}
	}
	if len(b.rows(old)) != 1 {
		t.Error("a version is gone within the retention")
	}
}
