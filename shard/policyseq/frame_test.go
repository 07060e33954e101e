package policyseq

import (
	"testing"
)

func FuzzDecodeFrame(f *testing.F) {
	f.Add([]byte{frameKind, 5})
	f.Add([]byte{frameKind, 0x80})
	f.Fuzz(func(t *testing.T, frame []byte) {
		sequence, err := DecodeFrame(frame)
		if err != nil || sequence == 0 {
			return
		}
		sender := Sender{Heard: NewHeard(func() {})}
		sender.Heard.Raise(sequence)
		if again, err := DecodeFrame(sender.TakeFrame()); again != sequence || err != nil {
			t.Errorf("%d comes back as %d, %v", sequence, again, err)
		}
		if sender.TakeFrame() != nil {
			t.Error("a number is sent twice")
		}
	})
}
