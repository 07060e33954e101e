package machine

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfVersionedOperations(t *testing.T) {
	s := goldentest.NewSamples(t, "v2_operations", *update)
	add := func(name string, h Header) {
		h.ClusterVersion = clusterversion.V2
		c := put("k", "v")
		var got Header
		if err := DecodeOperation(s.Bytes(name, shard.AppendCommand(AppendHeader(nil, h), &c)), &got, &c); got != h || err != nil {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
	}
	add("put at revision 300 in epoch 7", Header{Revision: 300, EpochVersion: 7})
	add("put of a key that the leader has read", Header{Revision: 300, EpochVersion: 7, HasPrevious: true, Previous: shard.KeyMeta{CreateRevision: 200, Version: 9}})
	add("dead lease in the first list", Header{DeadLeaseInThen: true})
	add("dead lease in the second list", Header{DeadLeaseInElse: true})
	s.Check()
}

func TestVersion2AppliesLikeVersion1(t *testing.T) {
	checkOutcomeOfLogs(t, false, func(h Header) Header {
		h.ClusterVersion = clusterversion.V2
		return h
	})
}
