package links

import "time"

const (
	// connectionsPerSecond bounds what a node's questions cost. A question through a relay takes two connections.
	connectionsPerSecond = 10
	// burstConnections is what may be saved up: enough for a trial of each link of a cluster of seven.
	burstConnections = 50
	// reservedConnections are left to links that have just failed, however many peers are down.
	reservedConnections = 25

	connectionTime = time.Second / connectionsPerSecond
)

// budget is a token bucket of connections, on the clock of Config.Env. The zero value is full. It can be overdrawn, so
// that a trial that has begun never waits.
type budget struct{ fullAt time.Duration }

func (b *budget) left(now time.Duration) int {
	return burstConnections - int(max(0, b.fullAt-now)/connectionTime)
}

func (b *budget) spend(now time.Duration, paths ...Path) {
	for _, p := range paths {
		b.fullAt = max(b.fullAt, now) + connectionTime
		if p.Relay != 0 {
			b.fullAt += connectionTime
		}
	}
}
