package crossing

// Verdict is a leader's judgement of the key at which it suggests a split by size. Its values are on the wire.
type Verdict uint32

const (
	// Undecided means that there is no such key, or that neither of the other verdicts holds.
	Undecided Verdict = 0
	// Crossed means that at least CrossedMin of the recent writes cross the key.
	Crossed Verdict = 1
	// Clear means that the leader has accepted split.size bytes of writes, of which less than ClearMax crossed the key
	// at any time. A period without writes does not count, and a trickle of heartbeats counts little.
	Clear Verdict = 2
)

// The fractions of writes for the verdicts. They are far apart, so that the noise of a Sample does not lead from one
// verdict to the other.
const (
	CrossedMin = 0.1
	ClearMax   = 0.02
)

// Report is what a leader knows of the transactions among its recent writes. The zero value says nothing.
type Report struct {
	Verdict Verdict
	// Start and End are the fractions of the writes that cross the shard's two boundaries.
	Start, End float64
	// LoadSplitKey is the key of a split by load that the suggestion of a split by size hides; nil: there is none.
	LoadSplitKey []byte
}
