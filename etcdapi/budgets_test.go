package etcdapi

import (
	"math"
	"testing"

	"github.com/kiloraft/kiloraft/rpc/admission"
)

// noMoreMemory keeps a slot at its assured size.
func noMoreMemory() int { return 0 }

func TestBudgetFollowsTheContainer(t *testing.T) {
	for _, c := range []struct{ memory, most, calls, watches int }{
		{64, 0, 256, 128}, {512, 0, 256, 256}, {512, 4096, 256, 256}, {3072, 0, 1536, 1024},
		{64, 100, 100, 50}, {64, 1, 48, 24},
	} {
		cfg := Config{MemoryBytes: int64(c.memory) << 20, BytesMax: int64(c.most) << 20}
		if calls, watches := cfg.budgetBytes(); calls>>20 != c.calls || watches>>20 != c.watches {
			t.Errorf("%+v: calls get %d MiB, watches %d", c, calls>>20, watches>>20)
		}
	}
}

func TestAnswersFollowTheMachineAndTheContainer(t *testing.T) {
	const mib, ample = 1 << 20, 64 << 10
	for _, c := range []struct{ memory, most, usable, answerBytes int }{
		{512, 0, ample, math.MaxInt32},
		{512, 0, 4096, 1664 * mib},
		{512, 0, 1024, 512 * mib},
		{64, 0, 0, 512 * mib},
		{1024, 0, 0, 1024 * mib},
		{8192, 0, 0, math.MaxInt32},
		{512, 4096, ample, math.MaxInt32},
		{480, 744, ample, 616 * mib},
		{224, 368, ample, 240 * mib},
		{64, 1, ample, 24 * mib},
	} {
		cfg := nodeConfig(t)
		cfg.MemoryBytes, cfg.BytesMax = int64(c.memory)*mib, int64(c.most)*mib
		cfg.UsableBytes = func() int64 { return int64(c.usable) * mib }
		r := New(cfg).budget.Connection(t.Context()).NewReservation()
		if err := r.ReserveAnswer(c.answerBytes); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
		if err := r.ReserveAnswer(1); err != admission.ErrAnswerTooLarge {
			t.Errorf("%+v: one more byte: %v", c, err)
		}
	}
}
