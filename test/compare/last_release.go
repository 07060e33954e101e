package main

import "github.com/kiloraft/kiloraft/test/releases/history"

// lastRelease is the commit of the last release, and the heading of its columns.
var lastRelease = history.Releases[len(history.Releases)-1]

func buildLastRelease() (binary string, err error) {
	logf("building %s, which takes minutes the first time", lastRelease)
	return history.OptimizedBinary(lastRelease, nil)
}

// withRelease returns -last-release, whose default depends on the part.
func (c *config) withRelease(byDefault bool) bool {
	if c.release == nil {
		return byDefault
	}
	return *c.release
}
