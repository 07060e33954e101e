package memory

import "testing"

func TestWatchesGrowWithMemoryAndFitIntoOneLeader(t *testing.T) {
	for _, c := range []struct{ memory, watches int64 }{
		{64, 128}, {512, 256}, {640, 256}, {3072, 1024}, {30720, 10240},
	} {
		b := Divide(c.memory * mib)
		if b.Watches != c.watches*mib {
			t.Errorf("with %d MiB, watches get %d", c.memory, b.Watches/mib)
		}
		// Shared watchers have a quarter more. A subscription counts a quarter as much on its leader.
		if subscriptions := (b.Watches + b.Watches/4) / 4; subscriptions > b.Subscriptions/2 {
			t.Errorf("with %d MiB, a leader does not hold the watches of a node", c.memory)
		}
	}
}
