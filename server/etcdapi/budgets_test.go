package etcdapi

import "testing"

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

func TestAnswersFollowTheContainer(t *testing.T) {
	for _, c := range []struct{ memory, most, answer int }{
		{64, 0, 512}, {512, 4096, 512}, {1024, 0, 1024}, {8192, 0, 2000}, {224, 368, 240}, {64, 1, 24},
	} {
		cfg := Config{MemoryBytes: int64(c.memory) << 20, BytesMax: int64(c.most) << 20}
		if answer := cfg.answerBytes(); answer>>20 != c.answer {
			t.Errorf("%+v: an answer gets %d MiB", c, answer>>20)
		}
	}
}
