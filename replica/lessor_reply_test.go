package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
)

func TestRevokeIsAnsweredWithItsRevisionFromVersion3On(t *testing.T) {
	for _, active := range []clusterversion.Version{clusterversion.V2, clusterversion.V3, clusterversion.Newest} {
		h := newTestStore(t, atVersion(active))
		var got shard.Result
		h.store.replyLeases(1, &shard.LeaseResult{Revision: 7, RevisionLost: true}, nil, func(p shard.Response) { got = p.Result })
		if want := active >= clusterversion.V3; (got.Revision == 7) != want || got.Found != want {
			t.Errorf("at version %d: %+v", active, got)
		}
	}
}
