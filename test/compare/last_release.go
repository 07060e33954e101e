package main

import "github.com/kiloraft/kiloraft/test/releases/history"

// lastRelease is the commit of the last release, and the heading of its columns.
var lastRelease = history.Releases[len(history.Releases)-1]

func buildCommit(commit string) (binary string, err error) {
	logf("building %s, which takes minutes the first time", commit)
	return history.OptimizedBinary(commit, nil)
}

// buildRelease sets releaseBinary if withRelease says so.
func (c *config) buildRelease(byDefault bool) (err error) {
	if c.withRelease(byDefault) && c.releaseBinary == "" {
		c.releaseBinary, err = buildCommit(lastRelease)
	}
	return err
}

// withRelease returns -last-release, whose default depends on the part.
func (c *config) withRelease(byDefault bool) bool {
	if c.release == nil {
		return byDefault
	}
	return *c.release
}
