package backup

import (
	"slices"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/backup/repository"
	"github.com/kiloraft/kiloraft/shard"
)

func TestChangesOfUsersStayBetweenTheirReads(t *testing.T) {
	ctx, read := t.Context(), time.Unix(100, 0)
	r := must(repository.Create(ctx, locationtest.NewMemory(), nil, shard.ClusterID{1}, read))
	c := &chain{writer: must(r.NewChain(ctx, read)), policy: policyCursor{savedAt: read}}
	policy := repository.Policy{Policy: auth.Policy{Revision: 4}}
	for i, seconds := range []int64{7, 102, 101, 900} { // by the clocks of four nodes
		policy.Changes = append(policy.Changes,
			auth.Change{Previous: uint64(i), Revision: uint64(i + 1), UnixNanos: seconds * int64(time.Second)})
	}
	if err := c.writeState(ctx, repository.Timestamp{Revision: 1, Time: time.Unix(103, 0)}, policy); err != nil {
		t.Fatal(err)
	}
	var got []int64
	for _, change := range must(must(r.ChainEnd(ctx, c.writer.Chain())).LastPolicy(ctx)).Changes {
		got = append(got, change.UnixNanos/int64(time.Second))
	}
	if !slices.Equal(got, []int64{100, 102, 102, 103}) || *c.policy.saved != 4 {
		t.Errorf("the changes are dated %v, and the next read asks for those after %d", got, *c.policy.saved)
	}
}
