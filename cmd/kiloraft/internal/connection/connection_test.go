package connection

import (
	"testing"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/shard"
)

func TestRefusalsOfTheAdminServiceGetTheirFlag(t *testing.T) {
	for input, want := range map[shard.Input]string{
		shard.InputSourceNode: "--from is odd", shard.InputTargetNode: "--to is odd", shard.InputSplitKeys: "--at is odd",
		shard.InputDoneDrain: "drain is odd: run `kiloraft node drain NODE --undo`", shard.InputValue: "value is odd",
	} {
		if err := withFlag(api.Error(api.Status(input.Invalidf("is odd")))); err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
