package clusterconfig

import (
	"io"
	"slices"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/syntax"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
	"github.com/kiloraft/kiloraft/shard"
)

// File is a configuration that is free of the mistakes that show without a cluster.
type File struct {
	settings   map[string]fileSetting
	roles      map[string]auth.Role // permissions are in the file's order
	users      map[string]fileUser
	limits     *limits.Set
	pins       *pins.Set
	pinLines   map[string]int // by prefix
	boundaries map[string]int // the lines, by user key
}

type fileSetting struct {
	value string // canonical
	line  int
}

type fileUser struct {
	roles      []string // sorted
	noPassword bool
	password   PasswordSource
	line       int
}

// PasswordSource is where the password of a new user is. At most one field is set.
type PasswordSource struct{ File, Variable string }

// Read reads and checks a file. All of its errors about the content are FileErrors.
func Read(file io.Reader) (*File, error) {
	content, err := io.ReadAll(io.LimitReader(file, FileBytesMax+1))
	if err != nil {
		return nil, err
	}
	if len(content) > FileBytesMax {
		return nil, errorAt(0, "it is larger than %s; is it the right file?", words.Size(FileBytesMax))
	}
	if content, err = input.DecodeText(content); err != nil {
		return nil, errorAt(0, "it %v", err)
	}
	document, err := syntax.OnlyDocument(content)
	if err != nil {
		return nil, syntaxError(content, err)
	}
	if document.IsZero() { // as after `config export >FILE` has failed
		return nil, errorAt(0, "it is empty, or has only comments; for a configuration without entries, write {}")
	}
	w := newWalker(content)
	sections := w.fields(document, "the file", "settings", "roles", "users", "limits", "pins", "boundaries")
	f := &File{settings: w.settings(sections["settings"]), roles: w.roles(sections["roles"]),
		users: w.users(sections["users"]), limits: w.limits(sections["limits"]),
		boundaries: w.boundaries(sections["boundaries"])}
	f.pins, f.pinLines = w.pins(sections["pins"])
	if w.err != nil {
		return nil, w.err
	}
	return f, nil
}

func (w *walker) settings(n *yaml.Node) map[string]fileSetting {
	settings := map[string]fileSetting{}
	nameOf := func(key *yaml.Node) string { return syntax.SettingName(w.text(key, "the name of a setting")) }
	for _, e := range w.entries(n, "settings", nameOf) {
		s, err := catalog.FindSetting(e.name)
		if err != nil {
			w.failf(e.key, "%v", err)
			break
		}
		v, err := s.ParseValue(w.text(e.value, e.name))
		if err != nil {
			w.failf(e.value, "%v", err)
			break
		}
		settings[e.name] = fileSetting{v.Canonical(), e.key.Line}
	}
	return settings
}

// name returns the name of a user or a role.
func (w *walker) name(n *yaml.Node) string {
	name := w.key(n, "a name")
	if name == "" || len(name) > auth.NameBytesMax || !utf8.ValidString(name) {
		w.failf(n, "a name must be UTF-8 of 1 to %d bytes", auth.NameBytesMax)
	}
	return name
}

func (w *walker) boolean(n *yaml.Node, what string) bool {
	if n == nil {
		return false
	}
	on, err := input.ParseBool(w.text(n, what))
	w.check(n, what, err)
	return on
}

func (w *walker) roles(n *yaml.Node) map[string]auth.Role {
	roles := map[string]auth.Role{}
	for _, e := range w.entries(n, "roles", w.name) {
		if e.name == auth.Root {
			w.failf(e.key, "the role root is built in, and may do everything; remove it from the roles")
		}
		role, lines := auth.Role{Name: e.name}, map[string]int{}
		fields := w.fields(e.value, "role "+quoted(e.name), "permissions", "privileges")
		for _, element := range w.list(fields["privileges"], "privileges") {
			privilege, err := syntax.ParsePrivilege(w.text(element, "a privilege"))
			if err != nil {
				w.failf(element, "the privilege %v", err)
			}
			role.Privileges |= privilege
		}
		for _, element := range w.list(fields["permissions"], "permissions") {
			p := w.permission(element)
			if w.err != nil {
				return nil
			}
			keys := syntax.PermissionOf(p.Proto()).Text()
			w.once(lines, rangeOf(p), element, "a permission for "+keys)
			role.Permissions = append(role.Permissions, p)
		}
		roles[e.name] = role
	}
	return roles
}

func (w *walker) permission(n *yaml.Node) auth.Permission {
	fields := w.fields(n, "a permission", "access", "prefix", "key", "end", "from_key")
	prefix, key, end, fromKey := fields["prefix"], fields["key"], fields["end"], fields["from_key"]
	var keys syntax.Permission
	switch {
	case prefix != nil && key == nil && end == nil && fromKey == nil:
		keys = syntax.Permission{Kind: syntax.Prefix, Key: w.keyText(prefix, "prefix")}
	case fromKey != nil && prefix == nil && key == nil && end == nil:
		keys = syntax.Permission{Kind: syntax.FromKey, Key: w.keyText(fromKey, "from_key")}
	case key == nil || prefix != nil || fromKey != nil:
		w.failf(n, "a permission needs exactly one of prefix, from_key, key, or key with end")
	case end != nil:
		keys = syntax.Permission{Kind: syntax.Range, Key: w.keyText(key, "key"), End: w.keyText(end, "end")}
	default:
		keys = syntax.Permission{Kind: syntax.OneKey, Key: w.keyText(key, "key")}
	}
	if keys.Kind == syntax.OneKey && keys.Key == "" {
		w.failf(n, "key is empty; for all keys, write prefix: ''")
	}
	if fields["access"] == nil {
		w.failf(n, "a permission needs an access: read, write or readwrite")
	}
	p, err := keys.Keys()
	if w.check(n, "a permission", err); w.err != nil {
		return auth.Permission{}
	}
	p.PermType, err = syntax.ParseAccess(w.text(fields["access"], "access"))
	w.check(fields["access"], "access", err)
	return auth.PermissionOf(p)
}

func (w *walker) users(n *yaml.Node) map[string]fileUser {
	users := map[string]fileUser{}
	for _, e := range w.entries(n, "users", w.name) {
		what := "user " + quoted(e.name)
		fields := w.fields(e.value, what, "roles", "password_file", "password_env", "no_password")
		u := fileUser{line: e.key.Line, noPassword: w.boolean(fields["no_password"], "no_password")}
		u.password.File = w.text(fields["password_file"], "password_file")
		u.password.Variable = input.Clean(w.text(fields["password_env"], "password_env"))
		if (u.password.File != "" && u.password.Variable != "") || (u.noPassword && u.password != PasswordSource{}) {
			w.failf(e.key, "%s can have only one of password_file, password_env and no_password", what)
		}
		for _, role := range w.list(fields["roles"], "roles") {
			u.roles = append(u.roles, w.name(role))
		}
		slices.Sort(u.roles)
		u.roles = slices.Compact(u.roles)
		users[e.name] = u
	}
	return users
}

func (w *walker) limits(n *yaml.Node) *limits.Set {
	var all []limits.Limit
	lines := map[string]int{}
	for _, element := range w.list(n, "limits") {
		fields := w.fields(element, "a limit", "prefix", "user", "keys", "bytes", "rate")
		l := limits.Limit{
			Target: limits.Target{Prefix: w.key(fields["prefix"], "prefix"), User: w.key(fields["user"], "user")},
			Keys:   w.bound(fields["keys"], "keys", input.ParseCount),
			Bytes:  w.bound(fields["bytes"], "bytes", input.ParseSize),
			Rate:   w.bound(fields["rate"], "rate", input.ParseRequestRate),
		}
		if l.Target.Check() == nil && !l.HasQuota() && l.Rate == 0 {
			w.failf(element, "the limit of %v needs keys, bytes or a rate above 0; to remove it, delete it from the "+
				"file and pass --prune", l.Target)
		}
		if err := l.Check(); err != nil {
			w.failf(element, "%v", err)
		}
		w.once(lines, l.Argument(), element, "a limit of "+l.Target.String())
		if all = append(all, l); len(all) > limits.CountMax {
			w.failf(element, "a cluster can have at most %s limits", words.Count(limits.CountMax))
		}
		if w.err != nil {
			return nil
		}
	}
	set, err := limits.NewSet(all...)
	w.check(n, "limits", err)
	return set
}

func (w *walker) bound(n *yaml.Node, what string, parse func(string) (int64, error)) uint64 {
	if n == nil {
		return 0
	}
	bound, err := syntax.ParseBound(w.text(n, what), parse)
	w.check(n, what, err)
	return bound
}

func (w *walker) pins(n *yaml.Node) (*pins.Set, map[string]int) {
	var all []*pins.Pin
	lines := map[string]int{}
	for _, element := range w.list(n, "pins") {
		fields := w.fields(element, "a pin", "prefix", "nodes", "locality", "leader", "accept_lower_tolerance")
		var nodes []string
		for _, node := range w.list(fields["nodes"], "nodes") {
			nodes = append(nodes, w.text(node, "a node"))
		}
		pin, err := syntax.ParsePin(w.key(fields["prefix"], "prefix"), nodes,
			w.text(fields["locality"], "locality"), w.text(fields["leader"], "leader"))
		if err != nil {
			w.failf(element, "%v", err)
			return nil, nil
		}
		pin.AcceptLowerTolerance = w.boolean(fields["accept_lower_tolerance"], "accept_lower_tolerance")
		w.once(lines, pin.Prefix, element, "a pin of "+pin.Subject())
		all = append(all, pin)
	}
	set, err := pins.NewSet(all...)
	w.check(n, "pins", err)
	return set, lines
}

func (w *walker) boundaries(n *yaml.Node) map[string]int {
	lines := map[string]int{}
	for _, element := range w.list(n, "boundaries") {
		key := w.key(element, "a boundary")
		if key == "" || len(key) >= shard.StartKeyBytesMax {
			w.failf(element, "a boundary must have 1 to %s bytes", words.Count(shard.StartKeyBytesMax-1))
		}
		lines[key] = element.Line
	}
	return lines
}
