package bulkload

// Phase is what a load is doing. Phases follow each other in the order of their values. The cluster's record stores these, so
// they never change.
type Phase int

const (
	Beginning Phase = iota + 1
	Splitting
	Scattering
	WritingKeys
	WritingSettings
	GrantingLeases
	WritingUsers
	Ending
	finished
)

var phaseNames = []string{Beginning: "beginning", Splitting: "splitting shards", Scattering: "scattering shards", WritingKeys: "writing keys",
	WritingSettings: "writing settings", GrantingLeases: "granting leases", WritingUsers: "writing users and roles", Ending: "ending", finished: "finished"}

func (p Phase) String() string { return phaseNames[p] }

// Progress says how far a load has come.
type Progress struct {
	Phase Phase
	// Done and Total are bytes of keys and values in WritingKeys, where Total is an estimate that is not below Done. They are
	// shards in Splitting and Scattering, and leases in GrantingLeases. A Total of 0 is unknown.
	Done, Total int64
	Earlier     int64 // the part of Done that was done before the load resumed; it does not count for a rate
}
