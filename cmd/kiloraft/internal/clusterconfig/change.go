package clusterconfig

import (
	"cmp"
	"slices"
	"strings"
)

// The actions of a Change.
const (
	Add    = "add"
	Modify = "change"
	Remove = "remove" // of a setting: reset
)

// The kinds of a Change, in the order of the file.
const (
	KindSetting   = "setting"
	KindRole      = "role"
	KindUser      = "user"
	KindLimit     = "limit" // of a prefix
	KindUserLimit = "user_limit"
	KindPin       = "pin"
	KindBoundary  = "boundary"
)

// The fields of a Change.
const (
	FieldPermissions = "permissions"
	FieldPrivileges  = "privileges"
	FieldRoles       = "roles"
)

var kinds = []string{KindSetting, KindRole, KindUser, KindLimit, KindUserLimit, KindPin, KindBoundary}

// Change is one line of a difference. Its texts are escaped like keys, so they are safe to print.
type Change struct {
	Action string `json:"action"`
	Kind   string `json:"kind"`
	Name   string `json:"name"`  // of the setting, role or user; or the prefix or key
	Field  string `json:"field"` // of a role or user; empty: the entry itself
	Before string `json:"before"`
	After  string `json:"after"`
}

// String returns a line like `~ setting kv.retention: 2h -> 1h`.
func (c Change) String() string {
	text := map[string]string{Add: "+ ", Modify: "~ ", Remove: "- "}[c.Action]
	switch name := `"` + c.Name + `"`; c.Kind {
	case KindSetting:
		text += "setting " + c.Name
	case KindLimit, KindPin:
		text += c.Kind + " of prefix " + name
	case KindUserLimit:
		text += "limit of user " + name
	default:
		text += c.Kind + " " + name
	}
	switch {
	case c.Before != "" && c.After != "":
		return text + ": " + c.Before + " -> " + c.After
	case c.Before != "" || c.After != "":
		return text + ": " + c.Before + c.After
	}
	return text
}

// Changes returns the difference in the order of an export, which is not that of the requests.
func (p *Plan) Changes() []Change {
	changes := []Change{}
	for _, s := range p.stages {
		for _, step := range s {
			changes = append(changes, step.counted()...)
		}
	}
	slices.SortStableFunc(changes, func(a, b Change) int {
		return cmp.Or(cmp.Compare(slices.Index(kinds, a.Kind), slices.Index(kinds, b.Kind)),
			strings.Compare(a.Name, b.Name), strings.Compare(a.Field, b.Field))
	})
	return changes
}

// Removals returns the number of entries that only Options.Prune removes or resets.
func (p *Plan) Removals() (n int) {
	for _, c := range p.Changes() {
		if c.Action == Remove && c.Field == "" {
			n++
		}
	}
	return n
}

// newChange returns the change of an entry that is before and after in two states. "" says that a state lacks it.
func newChange(kind, name, before, after string) Change {
	c := Change{Action: Modify, Kind: kind, Name: escaped(name), Before: before, After: after}
	if before == "" {
		c.Action = Add
	} else if after == "" {
		c.Action = Remove
	}
	return c
}

// IsReplicated reports whether a standby has the entry from its source, and so refuses the change.
func (c Change) IsReplicated() bool {
	return c.Kind == KindRole || c.Kind == KindUser || c.Kind == KindLimit || c.Kind == KindUserLimit
}
