package clusterconfig

import (
	"cmp"
	"io"
	"maps"
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/kiloraft/kiloraft/access/auth"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// Document is a configuration for output. Read takes both its YAML and its JSON. Equal states give equal bytes.
type Document struct {
	Settings   byName[any]       `json:"settings" yaml:"settings"`
	Roles      byName[roleEntry] `json:"roles" yaml:"roles"`
	Users      byName[userEntry] `json:"users" yaml:"users"`
	Limits     []limitEntry      `json:"limits" yaml:"limits"`
	Pins       []pinEntry        `json:"pins" yaml:"pins"`
	Boundaries []string          `json:"boundaries" yaml:"boundaries"`
}

type roleEntry struct {
	Privileges  []string          `json:"privileges,omitempty" yaml:"privileges,omitempty,flow"`
	Permissions []permissionEntry `json:"permissions" yaml:"permissions"`
}

type permissionEntry struct {
	Access  string  `json:"access" yaml:"access"`
	Prefix  *string `json:"prefix,omitempty" yaml:"prefix,omitempty"` // may be empty
	Key     string  `json:"key,omitempty" yaml:"key,omitempty"`
	End     string  `json:"end,omitempty" yaml:"end,omitempty"`
	FromKey string  `json:"from_key,omitempty" yaml:"from_key,omitempty"`
}

type userEntry struct {
	Roles      []string `json:"roles" yaml:"roles,flow"`
	NoPassword bool     `json:"no_password,omitempty" yaml:"no_password,omitempty"`
}

type limitEntry struct {
	Prefix string `json:"prefix,omitempty" yaml:"prefix,omitempty"`
	User   string `json:"user,omitempty" yaml:"user,omitempty"`
	Keys   uint64 `json:"keys,omitempty" yaml:"keys,omitempty"`
	Bytes  size   `json:"bytes,omitempty" yaml:"bytes,omitempty"`
	Rate   uint64 `json:"rate,omitempty" yaml:"rate,omitempty"`
}

type pinEntry struct {
	Prefix               string         `json:"prefix" yaml:"prefix"`
	Nodes                []shard.NodeID `json:"nodes,omitempty" yaml:"nodes,omitempty,flow"`
	Locality             shard.Locality `json:"locality,omitempty" yaml:"locality,omitempty"`
	Leader               any            `json:"leader,omitempty" yaml:"leader,omitempty"` // a node or a locality
	AcceptLowerTolerance bool           `json:"accept_lower_tolerance,omitempty" yaml:"accept_lower_tolerance,omitempty"`
}

// size is a number of bytes, which has a unit in YAML.
type size uint64

func (s size) MarshalYAML() (any, error) {
	if s%1024 != 0 {
		return uint64(s), nil
	}
	return input.FormatSize(int64(s)), nil
}

// byName is a map whose YAML is in the order of its JSON. The library would leave the name << unquoted.
type byName[T any] map[string]T

func (m byName[T]) MarshalYAML() (any, error) {
	mapping := &yaml.Node{Kind: yaml.MappingNode}
	for _, name := range slices.Sorted(maps.Keys(m)) {
		key, value := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name}, &yaml.Node{}
		if name == mergeKey {
			key.Style = yaml.SingleQuotedStyle
		}
		if err := value.Encode(m[name]); err != nil {
			return nil, err
		}
		mapping.Content = append(mapping.Content, key, value)
	}
	return mapping, nil
}

// Export returns the document that Read and NewPlan find equal to a state. It has nothing of a password. It leaves out
// what nobody has chosen: settings that are not set, the role root, and the boundaries of limits.
func Export(s *State) *Document {
	d := &Document{Settings: byName[any]{}, Roles: byName[roleEntry]{}, Users: byName[userEntry]{},
		Limits: []limitEntry{}, Pins: []pinEntry{}, Boundaries: []string{}}
	for _, setting := range s.Settings {
		if isChosen(setting) {
			d.Settings[setting.Name] = settingValue(setting)
		}
	}
	for _, role := range s.Policy.Roles {
		if role.Name != auth.Root {
			d.Roles[escaped(role.Name)] = newRoleEntry(role)
		}
	}
	for _, u := range s.Policy.Users {
		entry := userEntry{Roles: []string{}, NoPassword: u.NoPassword}
		for _, role := range u.Roles {
			entry.Roles = append(entry.Roles, escaped(role))
		}
		d.Users[escaped(u.Name)] = entry
	}
	for _, l := range s.Limits.All() {
		d.Limits = append(d.Limits, limitEntry{escaped(l.Prefix), escaped(l.User), l.Keys, size(l.Bytes), l.Rate})
	}
	for _, pin := range s.Pins.All() {
		d.Pins = append(d.Pins, newPinEntry(pin))
	}
	ofLimits := limitBoundaries(s.Limits)
	for _, key := range s.Boundaries {
		if _, implied := ofLimits[key]; !implied {
			d.Boundaries = append(d.Boundaries, escaped(key))
		}
	}
	return d
}

func settingValue(s *pb.Setting) any {
	switch kind := catalog.SettingKind(s.Kind); kind {
	case catalog.SettingBoolean:
		return s.Value == "true"
	case catalog.SettingInteger, catalog.SettingBytes:
		if n, err := strconv.ParseInt(s.Value, 10, 64); err == nil {
			return n
		}
	}
	return s.Value
}

func newRoleEntry(role auth.Role) roleEntry {
	entry := roleEntry{Privileges: role.Privileges.Names(), Permissions: []permissionEntry{}}
	for _, permission := range role.Permissions {
		p := syntax.PermissionOf(permission.Proto())
		e := permissionEntry{Access: p.Access}
		switch p.Kind {
		case syntax.Prefix, syntax.AllKeys:
			e.Prefix = &p.Key
		case syntax.FromKey:
			e.FromKey = p.Key
		default:
			e.Key, e.End = p.Key, p.End
		}
		entry.Permissions = append(entry.Permissions, e)
	}
	return entry
}

func newPinEntry(pin *pins.Pin) pinEntry {
	entry := pinEntry{Prefix: escaped(pin.Prefix), Nodes: pin.Nodes, Locality: pin.Locality,
		AcceptLowerTolerance: pin.AcceptLowerTolerance}
	if pin.Leader != 0 {
		entry.Leader = pin.Leader
	} else if pin.LeaderLocality != "" {
		entry.Leader = pin.LeaderLocality
	}
	return entry
}

// WriteYAML writes the document.
func (d *Document) WriteYAML(w io.Writer) error {
	e := yaml.NewEncoder(w)
	e.SetIndent(2)
	return cmp.Or(e.Encode(d), e.Close())
}
