package incident

import (
	"fmt"
	"time"
)

// CutOffError says that a node has had no contact with the meta shard for some time.
type CutOffError struct {
	For        time.Duration
	SinceStart bool // it has never had any
}

// Error returns the body of a health check, which scripts may compare.
func (e *CutOffError) Error() string {
	if e.SinceStart {
		return fmt.Sprintf("the meta shard has not answered since this node started %v ago", e.For)
	}
	return fmt.Sprintf("the meta shard has not answered for %v: this node is cut off, or the cluster has no majority", e.For)
}

// Explain says the same in the words of the manual.
func (e *CutOffError) Explain() string {
	if e.SinceStart {
		return fmt.Sprintf("the meta shard has been unreachable since this node started %v ago", e.For)
	}
	return fmt.Sprintf("the meta shard has been unreachable for %v: this node is partitioned, or the cluster has no quorum", e.For)
}
