package client_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func TestAStoredOperationNeedsItsStartRevision(t *testing.T) {
	cluster, c := openCluster(t, 1)
	var sent []shard.Revision
	cluster.Change(func() {
		cluster.Answer = func(_ shard.NodeID, _ *shard.Request, cmd *shard.Command) (shard.Response, bool) {
			if cmd.Kind != shard.KindPut {
				return shard.Response{}, false
			}
			sent = append(sent, cmd.StartRevision)
			return shard.Response{Result: shard.Result{Revision: 100}}, true
		}
	})
	put := func(fields string) error {
		var op client.Operation
		check(json.Unmarshal([]byte(`{"ID":{"Session":5,"Sequence":1},`+fields+`}`), &op))
		_, err := c.Put(t.Context(), []byte("k"), nil, client.WithOperation(op))
		return err
	}
	for fields, reason := range map[string]string{
		`"Birth":7`:                            "has no StartRevision",
		`"StartRevision":0`:                    "has no StartRevision",
		`"StartRevision":18446744073709551615`: "was not made by NewOperation",
	} {
		err := put(fields)
		if _, ok := errors.AsType[*client.InvalidError](err); !ok || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: %v, want an InvalidError with %q", fields, err, reason)
		}
	}
	if err := put(`"StartRevision":8,"Birth":8`); err != nil || len(sent) != 1 || sent[0] != 8 {
		t.Errorf("start revisions %v were sent, want only 8; %v", sent, err)
	}
}
