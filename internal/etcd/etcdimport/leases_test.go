package etcdimport

import (
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/internal/etcd/etcdsnapshot"
)

// A key may have left a lease just before its end. The target must get that put before it revokes the lease.
func TestALeaseEndsOneSyncLater(t *testing.T) {
	file := &etcdsnapshot.Reader{}
	ls := &leases{source: snapshot{file}, granted: map[int64]*lease{1: {}}}
	for i, step := range []struct {
		source map[int64]int64
		want   []int64
	}{{nil, nil}, {map[int64]int64{1: 5}, nil}, {nil, nil}, {nil, []int64{1}}} {
		file.Leases = step.source
		listed, _ := ls.source.leaseIDs(t.Context())
		if got, err := ls.ended(t.Context(), listed); err != nil || !slices.Equal(got, step.want) {
			t.Errorf("sync %d revokes %v, %v; want %v", i, got, err, step.want)
		}
	}
}
