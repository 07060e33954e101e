package client

// LastDetached lets a test with a real node reach what only a fault leads to.
var LastDetached = (*Client).lastDetached
