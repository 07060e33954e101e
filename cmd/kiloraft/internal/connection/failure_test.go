package connection

import (
	"context"
	"testing"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

func TestUnreachableText(t *testing.T) {
	const stalled = `connection error: desc = "error reading server preface: read tcp 127.0.0.1:5->127.0.0.1:6: ` +
		`use of closed network connection"`
	waiting := func(what string) string { return "a:1: " + (&shard.NoClusterError{WaitsFor: what}).Error() }
	for want, answers := range map[string][]string{
		"cannot connect to a:1: connection refused":               {"a:1: connection refused"},
		"a:1 accepted the connection but did not respond in time": {"a:1: " + stalled},
		"the node belongs to no cluster yet; to bootstrap a new one, run `kiloraft init --endpoints a:1`": {
			waiting("`kiloraft init --endpoints a:1`, which bootstraps a cluster")},
		"a:1 is not available: the node belongs to no cluster yet; it is waiting for b:1": {waiting("b:1")},
		"no endpoint is available: a:1: the node belongs to no cluster yet; it is waiting for `kiloraft init`; " +
			"b:1: connection refused": {waiting("`kiloraft init`"), "b:1: connection refused"},
	} {
		got := UnreachableText(&client.UnreachableError{Cause: context.Canceled, Answers: answers})
		if got != "context canceled: "+want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
