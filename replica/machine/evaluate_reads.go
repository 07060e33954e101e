package machine

import "github.com/kiloraft/kiloraft/shard"

// EvaluateLists reads from a view what both lists of a batch return on the state at a revision, first those of
// Then, and whether all compares hold. shard.OwnRevision stands for the revision of the batch. gcThreshold is
// a GC threshold that was published before the view was opened, or later.
func EvaluateLists(v Reader, gcThreshold shard.Revision, c *shard.Command, at shard.Revision) (shard.Result, error) {
	res, refusal, err := reader(v, gcThreshold).evaluateLists(c, at)
	return res, failure(refusal, err)
}

// EvaluateReads reads from a view what a batch that can only read returns on the state at a revision.
func EvaluateReads(v Reader, gcThreshold shard.Revision, c *shard.Command, at shard.Revision) (shard.Result, error) {
	e, err := reader(v, gcThreshold).evaluate(c, at, 0)
	return shard.Result{Found: e.found, FailedKey: e.failedKey, Results: e.results}, failure(e.refusal, err)
}

// reader returns a machine that only reads, from a view that its caller closes.
func reader(v Reader, gcThreshold shard.Revision) *Machine {
	m := &Machine{openView: func() Reader { return v }}
	m.state.GCThreshold = gcThreshold
	return m
}

func failure(refusal, err error) error {
	if err != nil {
		return &shard.InternalError{Reason: "reading the store: " + err.Error()}
	}
	return refusal
}
