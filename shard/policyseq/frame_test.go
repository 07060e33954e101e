package policyseq

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

func FuzzDecodeFrame(f *testing.F) {
	f.Add([]byte{frameKind, 5})
	f.Add([]byte{frameKind, 0x80})
	active := clusterversion.State{Newest: clusterversion.V13, Minimum: clusterversion.V13, Active: clusterversion.V13}
	f.Fuzz(func(t *testing.T, frame []byte) {
		sequence, err := DecodeFrame(frame)
		if err != nil || sequence == 0 {
			return
		}
		sender := Sender{Heard: NewHeard(clusterversion.NewGate(active), func() {})}
		sender.Heard.Raise(sequence)
		if again, err := DecodeFrame(sender.TakeFrame()); again != sequence || err != nil {
			t.Errorf("%d comes back as %d, %v", sequence, again, err)
		}
		if sender.TakeFrame() != nil {
			t.Error("a number is sent twice")
		}
	})
}
