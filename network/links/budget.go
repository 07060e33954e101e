package links

import "time"

const (
	// connectionsPerSecond bounds what a node's questions cost. A question through a relay takes two connections.
	connectionsPerSecond = 10
	// burstConnections is what may be saved up: enough for a trial of each link of a cluster of seven.
	burstConnections = 50
	// reservedConnections are left to links that have just failed, however many peers are down.
	reservedConnections = 25
)

// budget is a token bucket of connections, on the clock of Config.Env. The zero value is full. It can be overdrawn, so
// that a trial that has begun never waits.
type budget struct {
	spent      float64
	refilledAt time.Duration
}

func (b *budget) left() int { return burstConnections - int(b.spent) }

func (b *budget) refill(now time.Duration, latePeers int) {
	rate := max(connectionsPerSecond/float64(max(latePeers, 1)), 1)
	b.spent, b.refilledAt = max(0, b.spent-rate*(now-b.refilledAt).Seconds()), now
}

func (b *budget) spend(paths ...Path) {
	for _, p := range paths {
		b.spent++
		if p.Relay != 0 {
			b.spent++
		}
	}
}
