package etcdimport

import (
	"errors"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/etcd/etcdsnapshot"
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

func TestALeaseThatWouldExpireEarlyFailsTheImport(t *testing.T) {
	file := &etcdsnapshot.Reader{Leases: map[int64]int64{1: 60}}
	ls := &leases{source: snapshot{file}, granted: map[int64]*lease{1: {ttl: 5}}}
	if _, err := ls.handOver(t.Context(), func(text string) { t.Fatal(text) }); !errors.Is(err, errLeaseTooShort) {
		t.Error(err)
	}
}
