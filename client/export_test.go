package client

import "sync"

// LastDetached lets a test with a real node reach what only a fault leads to.
var LastDetached = (*Client).lastDetached

// OccupySearches leaves no room for LastDetached, until release makes room for one call.
func OccupySearches(c *Client) (release func()) {
	for range searchesMax {
		c.searches <- struct{}{}
	}
	return func() { <-c.searches }
}

// ForgetCalls drops the reused calls, whose channels must not enter or leave a bubble of package synctest.
func ForgetCalls() { calls = sync.Pool{New: calls.New} }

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

// MultiOpsMax is the size of a portion of MultiGet and MultiPut.
const MultiOpsMax = multiOpsMax
