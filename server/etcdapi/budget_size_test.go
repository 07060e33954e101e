package etcdapi

import "testing"

func TestBudgetFollowsTheContainer(t *testing.T) {
	for _, c := range []struct{ memory, most, want int64 }{{64, 0, 256}, {512, 0, 512}, {512, 4096, 512}, {64, 100, 100}, {64, 1, 48}} {
		cfg := Config{MemoryBytes: c.memory << 20, BytesMax: c.most << 20}
		if got := int64(cfg.budgetBytes()) >> 20; got != c.want {
			t.Errorf("%+v: the budget is %d MiB", c, got)
		}
	}
}
