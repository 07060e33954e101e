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

// Which of these a client gets from a load balancer is a race between its writes and the balancer's close.
func TestClosedAtOnce(t *testing.T) {
	const status, write = "rpc error: code = Unavailable desc = ", "write tcp 127.0.0.1:5->127.0.0.1:6: write: "
	for text, want := range map[string]bool{
		status + `connection error: desc = "error reading server preface: EOF"`: true,
		status + write + "broken pipe":                                          true,
		status + write + "connection reset by peer":                             true,
		status + "error reading from server: EOF":                               false,
		status + "asking node 2: " + write + "broken pipe":                      false,
	} {
		if closedAtOnce.MatchString(text) != want {
			t.Errorf("%s: want %v", text, want)
		}
	}
}
