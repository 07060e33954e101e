package client

// LastDetached lets a test with a real node reach what only a fault leads to.
var LastDetached = (*Client).lastDetached

// OccupySearches leaves no room for LastDetached, until release makes room for one call.
func OccupySearches(c *Client) (release func()) {
	for range searchesMax {
		c.searches <- struct{}{}
	}
	return func() { <-c.searches }
}

// RoundTTL returns the class of a TTL.
var RoundTTL = roundTTL

// CountingOption returns an option that counts how often it is applied.
func CountingOption(count *int) CallOption { return func(*callOptions) { *count++ } }

// Contenders returns how many transactions of a client are in a queue.
func Contenders(c *Client) int {
	c.contenders.mu.Lock()
	defer c.contenders.mu.Unlock()
	return len(c.contenders.all)
}

// CachedBytesMax bounds what a transaction keeps of its reads.
const CachedBytesMax = cachedBytesMax
