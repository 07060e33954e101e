package links

import (
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/shard"
)

func (n *network) missOneProbe() {
	n.stuck = true
	n.pass(tick)
	n.stuck = false
}

func TestFlappingLinkIsLeft(t *testing.T) {
	const period = 600 * time.Millisecond
	for phase := time.Duration(0); phase < period; phase += period / 12 {
		n := newNetwork("", "", "")
		n.narrow = true
		n.delay = func(relay shard.NodeID) time.Duration {
			if relay == 0 && (n.Now()+phase)%period < period/2 {
				return time.Second
			}
			return prompt
		}
		n.missOneProbe()
		n.expect(t, 3500*time.Millisecond, 3, 1)
	}
}

func TestProbationCostsLittle(t *testing.T) {
	for delay, questions := range map[time.Duration]int{prompt: 14, grace + prompt: 2} {
		n := newNetwork("", "", "")
		n.only(delay)
		n.missOneProbe()
		if n.expect(t, time.Minute, 0, 0); len(n.asked) > questions {
			t.Errorf("a peer that answers after %v got %d questions, want at most %d", delay, len(n.asked), questions)
		}
	}
}
