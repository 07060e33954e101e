package replica

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestRevokeIsAnsweredWithItsRevision(t *testing.T) {
	var got shard.Result
	revoked := &shard.LeaseResult{Revision: 7, RevisionLost: true}
	newTestStore(t).store.replyLeases(1, revoked, nil, func(p shard.Response) { got = p.Result })
	if got.Revision != 7 || !got.Found {
		t.Errorf("%+v", got)
	}
}
