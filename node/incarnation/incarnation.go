package incarnation

// Jump is added when a loss is accepted. It is more starts than a store can have forgotten.
const Jump = 100_000

// Starts returns how often a store was started, for operators. Nothing may depend on it, because it wraps at Jump.
func Starts(incarnation uint64) uint64 { return incarnation % Jump }
