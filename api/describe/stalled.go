package describe

import "errors"

// ErrStalled is wrapped by the readiness error of a node that is unlikely to catch up until an operator acts.
var ErrStalled = errors.New("it is stalled")
