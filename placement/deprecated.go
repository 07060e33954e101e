package placement

// This file has the names of release f564b88.

import "github.com/kiloraft/kiloraft/shard"

// Deprecated: use BlocksRebalancing.
func (p *Plan) ComesFirst(s *Shard) bool { return p.BlocksRebalancing(s) }

// Deprecated: use AtStepLimit.
func (p *Plan) Full() bool { return p.AtStepLimit() }

// Deprecated: use IsUnplaceable.
func (p *Plan) Homeless(d *shard.Descriptor) bool { return p.IsUnplaceable(d) }

// Deprecated: use IsQueued.
func (p *Plan) InLine(s *Shard) bool { return p.IsQueued(s) }

// Deprecated: use CheckRelocation.
func (p *Plan) Judge(s *Shard) (RelocationState, string) { return p.CheckRelocation(s) }

// Deprecated: use NeedsVoters.
func (p *Plan) Needs(s *Shard) bool { return p.NeedsVoters(s) }

// Deprecated: use Begin.
func (p *Plan) Take(st *Step) { p.Begin(st) }

// Deprecated: use ScatterRefusal.
func (p *Plan) Unscattered(s *Shard) string { return p.ScatterRefusal(s) }

// Deprecated: use WaitsForLearners.
func (p *Plan) Waits(s *Shard) bool { return p.WaitsForLearners(s) }

// Deprecated: use Describe.
func (st *Step) What() string { return st.Describe() }

// Deprecated: use DiskFull.
func Full(capacity, available, size uint64, fullSpace int) bool {
	return DiskFull(capacity, available, size, fullSpace)
}

// Deprecated: use JointChange.
const Joint = JointChange

// Deprecated: use FreeSpaceText.
func SpaceText(capacity, available uint64) string { return FreeSpaceText(capacity, available) }

// Deprecated: use ScatterTarget.
type Spot = ScatterTarget

// Deprecated: use RelocationDone.
const TaskDone = RelocationDone

// Deprecated: use RelocationRunning.
const TaskGoesOn = RelocationRunning

// Deprecated: use RelocationImpossible.
const TaskImpossible = RelocationImpossible

// Deprecated: use RelocationState.
type TaskState = RelocationState

// Deprecated: use IsMet.
func (t *ScatterTarget) At(s *Shard) bool { return t.IsMet(s) }
