package client_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func TestOperationsStoredByEitherRelease(t *testing.T) {
	cluster, c := openCluster(t, 1)
	var sent shard.Revision
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind != shard.KindPut {
				return shard.Response{}, false
			}
			sent = cmd.StartRevision
			return shard.Response{Result: shard.Result{Revision: 100}}, true
		}
	})
	put := func(fields string) error {
		var op client.Operation
		check(json.Unmarshal([]byte(`{"ID":{"Session":5,"Sequence":1},`+fields+`}`), &op))
		_, err := c.Put(t.Context(), []byte("k"), nil, client.WithOperation(op))
		return err
	}
	for fields, want := range map[string]shard.Revision{
		`"Birth":7`: 7, `"StartRevision":8`: 8, `"Birth":3,"StartRevision":9`: 3, `"Birth":9,"StartRevision":4`: 4,
	} {
		if err := put(fields); err != nil || sent != want {
			t.Errorf("%s: start revision %d, want %d; %v", fields, sent, want, err)
		}
	}
	if _, ok := errors.AsType[*client.InvalidError](put(`"Birth":18446744073709551615`)); !ok {
		t.Error("a birth beyond all revisions is accepted")
	}
}
