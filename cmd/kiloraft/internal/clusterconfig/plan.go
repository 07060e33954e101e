package clusterconfig

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// Options are those of NewPlan.
type Options struct {
	Prune  bool   // also remove or reset the entries that the file lacks
	Caller string // the user who runs the plan; "": an admin
	// Password returns the password of a new user. It is not called for users who exist.
	Password func(PasswordSource) (string, error)
}

// Plan is the requests that give a cluster the configuration of a file.
type Plan struct {
	Warnings []string

	stages   []stage
	hashCost int
}

// stage is requests that may take effect in any order. It begins when the one before has ended.
type stage []step

// step is one request.
type step struct {
	request  any // of etcd's service Auth, or of the service Admin
	changes  []Change
	interim  bool   // it makes only half of its change, which a later step completes and counts
	noRoom   bool   // its pin is one too many until an earlier step has run, so a node would refuse its dry run
	line     int    // of a pin
	password string // of a new user; Run adds its hash to the request
}

// NewPlan returns the plan that leads from a state to a file. If the two do not fit together, it returns a FileError.
//
// The order follows from what is lost if the plan stops:
//
//  1. Delete users. That is urgent, and depends on nothing.
//  2. Set pins, before placement.replicas changes. So they meet the cluster against which Check has tested them.
//  3. Change settings.
//  4. Keep boundaries. A split at many keys is far cheaper than a split for each limit.
//  5. Add and tighten limits, so that a new tenant never writes without its quota.
//  6. Change roles and users (plan_access.go).
//  7. Loosen and remove limits, and remove pins.
//  8. Release boundaries, which a node refuses while a limit needs them.
func NewPlan(s *State, f *File, o Options) (*Plan, error) {
	deleteUsers, changeAccess, err := planAccess(s.Policy, f, o)
	if err != nil {
		return nil, err
	}
	settings, err := planSettings(s.Settings, f, o.Prune)
	if err != nil {
		return nil, err
	}
	wantedLimits, wantedPins := f.limits, f.pins
	if !o.Prune {
		var limitsErr, pinsErr error
		wantedLimits, limitsErr = s.Limits.With(f.limits.All()...)
		wantedPins, pinsErr = pins.NewSet(slices.Concat(f.pins.All(), s.Pins.All())...)
		if err := cmp.Or(limitsErr, pinsErr); err != nil {
			return nil, errorAt(0, "with the entries that the file lacks: %v; --prune removes these", err)
		}
	}
	roomForPins, setPins, removePins := planPins(s.Pins, wantedPins, f.pinLines)
	roomForLimits, tighten, loosen := planLimits(s.Limits, wantedLimits)
	keep, release := planBoundaries(s, f, wantedLimits, o.Prune)
	p := &Plan{hashCost: bcrypt.DefaultCost, stages: slices.Concat([]stage{deleteUsers},
		inTurn(roomForPins, setPins, settings, keep), []stage{roomForLimits, tighten}, changeAccess,
		[]stage{loosen}, inTurn(removePins, release))}
	p.addWarnings(s.Policy.Enabled)
	return p, nil
}

// inTurn returns a stage for each step. Requests for pins or boundaries would race for one record or one shard.
func inTurn(steps ...[]step) (stages []stage) {
	for _, s := range slices.Concat(steps...) {
		stages = append(stages, stage{s})
	}
	return stages
}

func newStep(request any, c Change) step { return step{request: request, changes: []Change{c}} }

// counted returns the changes that the step completes.
func (s step) counted() []Change {
	if s.interim {
		return nil
	}
	return s.changes
}

// planSettings keeps the order of names, in which nodes apply settings too.
func planSettings(current []*pb.Setting, f *File, prune bool) (steps []step, err error) {
	for _, name := range slices.Sorted(maps.Keys(f.settings)) {
		if !slices.ContainsFunc(current, func(s *pb.Setting) bool { return s.Name == name }) {
			return nil, errorAt(f.settings[name].line, "the node's release has no setting %s; upgrade all nodes", name)
		}
	}
	for _, s := range current {
		wanted, inFile := f.settings[s.Name]
		switch {
		case inFile && (!s.Set || s.Value != wanted.value || s.Problem != ""):
			c := newChange(KindSetting, s.Name, s.Value, wanted.value)
			if !s.Set { // a value that is set stays when a release changes the default
				c.Action, c.Before = Add, s.Value+" (default)"
			}
			steps = append(steps, newStep(&pb.SetSettingRequest{Name: s.Name, Value: wanted.value}, c))
		case !inFile && prune && isChosen(s):
			c := newChange(KindSetting, s.Name, s.Value, cmp.Or(s.MemberValue, s.Default)+" (default)")
			c.Action = Remove
			steps = append(steps, newStep(&pb.ResetSettingRequest{Name: s.Name}, c))
		}
	}
	return steps, nil
}

func planPins(current, wanted *pins.Set, lines map[string]int) (room, set, remove []step) {
	added := 0
	for _, pin := range wanted.All() {
		old := current.Find(pin.Prefix)
		if old == nil {
			added++
		} else if old.Equal(pin) {
			continue
		}
		s := newStep(&pb.SetPinRequest{Pin: pin.Proto()}, newChange(KindPin, pin.Prefix, pinText(old), pinText(pin)))
		s.line, s.noRoom = lines[pin.Prefix], old == nil && len(current.All()) == pins.CountMax
		set = append(set, s)
	}
	for _, pin := range current.All() {
		if wanted.Find(pin.Prefix) == nil {
			request := &pb.RemovePinRequest{Prefix: []byte(pin.Prefix)}
			remove = append(remove, newStep(request, newChange(KindPin, pin.Prefix, pinText(pin), "")))
		}
	}
	room, remove = makeRoom(len(current.All())+added-pins.CountMax, remove)
	return room, set, remove
}

// makeRoom returns first as many removals as the additions would exceed the bound on their number.
func makeRoom(excess int, removals []step) (early, late []step) {
	excess = max(excess, 0)
	return removals[:excess], removals[excess:]
}

func pinText(pin *pins.Pin) string {
	switch {
	case pin == nil:
		return ""
	case pin.AcceptLowerTolerance:
		return pin.Where() + ", accepting lower tolerance"
	}
	return pin.Where()
}

func planLimits(current, wanted *limits.Set) (room, tighten, loosen []step) {
	var remove []step
	added := 0
	for _, l := range wanted.All() {
		old, found := current.Find(l.Target)
		if !found {
			added++
		}
		set := func(l limits.Limit, c Change) step {
			return newStep(&pb.SetLimitRequest{Prefix: []byte(l.Prefix), User: l.User, Keys: &l.Keys, Bytes: &l.Bytes,
				Rate: &l.Rate, HasBorders: true}, c) // planBoundaries makes those of all limits together, in an earlier stage
		}
		both := limits.Limit{Target: l.Target, Keys: stricter(l.Keys, old.Keys), Bytes: stricter(l.Bytes, old.Bytes),
			Rate: stricter(l.Rate, old.Rate)}
		switch c := limitChange(l.Target, old, l); {
		case old == l: // no change
		case both == l:
			tighten = append(tighten, set(l, c))
		case both == old:
			loosen = append(loosen, set(l, c))
		default:
			first := set(both, c)
			first.interim = true
			tighten, loosen = append(tighten, first), append(loosen, set(l, c))
		}
	}
	for _, l := range current.All() {
		if _, found := wanted.Find(l.Target); !found {
			// The file may list one of its boundaries, so planBoundaries decides on them.
			request := &pb.RemoveLimitRequest{Prefix: []byte(l.Prefix), User: l.User, KeepBorders: true}
			remove = append(remove, newStep(request, limitChange(l.Target, l, limits.Limit{})))
		}
	}
	room, remove = makeRoom(current.Len()+added-limits.CountMax, remove)
	return room, tighten, append(loosen, remove...)
}

// stricter returns the lower of two bounds, of which 0 is none.
func stricter(a, b uint64) uint64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func limitChange(target limits.Target, before, after limits.Limit) Change {
	if target.User != "" {
		return newChange(KindUserLimit, target.User, boundsText(before), boundsText(after))
	}
	return newChange(KindLimit, target.Prefix, boundsText(before), boundsText(after))
}

// boundsText does not round, so that any difference shows.
func boundsText(l limits.Limit) string {
	var bounds []string
	if l.Keys != 0 {
		bounds = append(bounds, fmt.Sprint("keys ", l.Keys))
	}
	if l.Bytes != 0 {
		bounds = append(bounds, "bytes "+input.FormatSize(int64(l.Bytes)))
	}
	if l.Rate != 0 {
		bounds = append(bounds, fmt.Sprint("rate ", l.Rate))
	}
	return strings.Join(bounds, ", ")
}

func planBoundaries(s *State, f *File, wantedLimits *limits.Set, prune bool) (keep, release []step) {
	wanted := limitBoundaries(wantedLimits)
	for key := range f.boundaries {
		wanted[key] = limits.Target{}
	}
	var missing, extra []string
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		if _, kept := slices.BinarySearch(s.Boundaries, key); !kept {
			missing = append(missing, key)
		}
	}
	for _, key := range s.Boundaries {
		if _, found := wanted[key]; !found && prune {
			extra = append(extra, key)
		}
	}
	split := func(keys [][]byte) any { return &pb.SplitShardRequest{Keys: keys} }
	unsplit := func(keys [][]byte) any { return &pb.UnsplitShardsRequest{Keys: keys} }
	return boundarySteps(Add, missing, wanted, split), boundarySteps(Remove, extra, limitBoundaries(s.Limits), unsplit)
}

// boundarySteps returns steps that each take a node one round of splits.
func boundarySteps(action string, keys []string, owners map[string]limits.Target, request func([][]byte) any) []step {
	var steps []step
	for chunk := range slices.Chunk(keys, shard.SplitKeysMax) {
		var s step
		var userKeys [][]byte
		for _, key := range chunk {
			c, text := Change{Action: action, Kind: KindBoundary, Name: escaped(key)}, ""
			if owner := owners[key]; owner.Prefix != "" {
				text = "for the limit of " + owner.String()
			}
			if action == Add {
				c.After = text
			} else {
				c.Before = text
			}
			s.changes, userKeys = append(s.changes, c), append(userKeys, []byte(key))
		}
		s.request = request(userKeys)
		steps = append(steps, s)
	}
	return steps
}

// addWarnings notes the changes that are valid, and probably hold nobody back.
func (p *Plan) addWarnings(authenticates bool) {
	concernsUsers := false
	for _, c := range p.Changes() {
		switch {
		case c.Action == Remove: // no warning
		case c.Kind == KindUser || c.Kind == KindRole || c.Kind == KindUserLimit:
			concernsUsers = true
		case (c.Kind == KindLimit || c.Kind == KindPin) && strings.HasSuffix(c.Name, "*"):
			p.Warnings = append(p.Warnings, fmt.Sprintf(
				"a prefix is not a pattern, so the %s of \"%s\" applies only to keys with a literal *", c.Kind, c.Name))
		}
	}
	if concernsUsers && !authenticates {
		p.Warnings = append(p.Warnings, "authentication is off, so users and roles take effect after `kiloraft auth enable`")
	}
}
