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

// The only relay of a trial on probation may fail together with the link.
func TestProbationDoesNotDelayADetour(t *testing.T) {
	n := newNetwork("", "", "", "")
	n.missOneProbe()
	n.pass(tick)
	n.narrow = true // the last probes were answered
	n.only(never, 4)
	n.pass(tick)
	n.narrow = false
	n.expect(t, 1500*time.Millisecond, 4, 1)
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

func TestLinkThatHasLostATrialIsJudgedWithAnEmptyBudget(t *testing.T) {
	n := newWideNetwork()
	n.fail(refused, func(Path) bool { return true }) // as when all nodes start
	n.pass(3 * time.Second)
	n.fail(never, func(Path) bool { return false })
	n.pass(time.Second)
	n.chooser.budget.spent = burstConnections - 1

	isLossy := func(p Path) bool { return p.Node == 98 && p.Relay == 0 }
	n.fail(never, isLossy)
	n.pass(tick)
	n.fail(prompt, isLossy) // it wins the trial that would confirm its loss
	n.pass(tick)
	n.fail(tick, isLossy) // probes get through in time
	if n.pass(2 * time.Second); n.relays[98] == 0 {
		t.Error("it has no relay")
	}
}

func TestEarlierTrialsDoNotDelayThoseOfANewSilence(t *testing.T) {
	for name, past := range map[string]func(*network){
		"probation": func(n *network) { n.missOneProbe() },
		"an outage": func(n *network) { n.only(refused); n.pass(time.Minute); n.only(prompt) },
	} {
		n := newNetwork("", "", "")
		past(n)
		n.pass(2 * probationTime)
		if streak := n.chooser.links[2].streak; streak != 0 {
			t.Errorf("after %s, %d trials still lengthen the pause", name, streak)
		}
	}
}
