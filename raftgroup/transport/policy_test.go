package transport

import (
	"testing"

	"github.com/kiloraft/kiloraft/raftgroup/transport/internal/hosttest"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/shard/policyseq"
)

// heardAtMessages reports what its node has heard when a frame arrives.
type heardAtMessages struct {
	*hosttest.Recorder
	heard     *policyseq.Heard
	sequences chan uint64
}

func (r heardAtMessages) Receive(shard.NodeID, []byte) error {
	select {
	case r.sequences <- r.heard.Sequence():
	default:
	}
	return nil
}

func TestPolicySequencePrecedesMessages(t *testing.T) {
	f := newTCPFixture(t)
	start := func(node shard.NodeID, incarnation uint64) (*tcpNode, heardAtMessages) {
		n := f.startTCP(node, incarnation, nil)
		r := heardAtMessages{hosttest.NewRecorder(), policyseq.NewHeard(func() {}), make(chan uint64, 1)}
		n.SetHeardPolicy(r.heard)
		n.Start(r)
		return n, r
	}
	expect := func(what string, got, want uint64) {
		if got != want {
			t.Errorf("%s arrives with sequence number %d, want %d", what, got, want)
		}
	}
	sender, source := start(1, 1)
	_, target := start(2, 1)
	source.heard.Raise(5)
	hosttest.Send(sender, 2, "x")
	expect("a message", <-target.sequences, 5)
	source.heard.Raise(6)
	sender.SendUrgent(2, 1, func(frame []byte) []byte { return append(frame, 'x') })
	expect("an urgent message", <-target.sequences, 6)

	f.stop(2)
	_, target = start(2, 2)
	hosttest.Poll(t, "another connection", func() bool {
		hosttest.Send(sender, 2, "x")
		return len(target.sequences) > 0
	})
	expect("the first message after a restart", <-target.sequences, 6)
}
