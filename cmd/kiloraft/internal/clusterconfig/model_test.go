package clusterconfig

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kiloraft/kiloraft/access/auth"
	"github.com/kiloraft/kiloraft/access/limits"
	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/meta/catalog"
	"github.com/kiloraft/kiloraft/meta/pins"
)

// fataler is a testing.T or a rapid.T.
type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

func must(t fataler, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatalf("%v", err)
	}
}

func newState() *State {
	s := &State{Policy: &auth.Policy{}}
	for _, setting := range catalog.Settings() {
		preset := setting.Format(setting.Default)
		s.Settings = append(s.Settings, &pb.Setting{Name: setting.Name, Kind: string(setting.Kind), Value: preset, Default: preset})
	}
	return s
}

func (s *State) clone() *State {
	c := *s
	c.Policy, c.Boundaries, c.Settings = s.Policy.Clone(), slices.Clone(s.Boundaries), slices.Clone(s.Settings)
	return &c
}

// setting returns a setting that the state shares with no clone.
func (s *State) setting(name string) *pb.Setting {
	i := slices.IndexFunc(s.Settings, func(setting *pb.Setting) bool { return setting.Name == name })
	s.Settings[i] = proto.CloneOf(s.Settings[i])
	return s.Settings[i]
}

func (s *State) keep(key string) {
	if i, found := slices.BinarySearch(s.Boundaries, key); !found {
		s.Boundaries = slices.Insert(s.Boundaries, i, key)
	}
}

func (s *State) setLimit(l limits.Limit) (err error) {
	s.Limits, err = s.Limits.With(l)
	for _, key := range l.Borders() {
		s.keep(string(key[1:]))
	}
	return err
}

// serve does what a node does for a request.
func (s *State) serve(request any) (err error) {
	switch p := s.Policy; q := request.(type) {
	case *etcdpb.AuthUserAddRequest:
		return p.AddUser(q.Name, []byte(q.HashedPassword), q.Options.NoPassword)
	case *etcdpb.AuthUserDeleteRequest:
		return p.DeleteUser(q.Name)
	case *etcdpb.AuthUserGrantRoleRequest:
		return p.GrantRole(q.User, q.Role)
	case *etcdpb.AuthUserRevokeRoleRequest:
		return p.RevokeRole(q.Name, q.Role)
	case *etcdpb.AuthRoleAddRequest:
		return p.AddRole(q.Name)
	case *etcdpb.AuthRoleDeleteRequest:
		return p.DeleteRole(q.Role)
	case *etcdpb.AuthRoleGrantPermissionRequest:
		return p.GrantPermission(q.Name, auth.PermissionOf(q.Perm))
	case *etcdpb.AuthRoleRevokePermissionRequest:
		return p.RevokePermission(q.Role, q.Key, q.RangeEnd)
	case GrantPrivilege:
		privilege, err := auth.ParsePrivilege(q.Privilege)
		return errors.Join(err, p.GrantPrivileges(q.Role, privilege))
	case RevokePrivilege:
		privilege, err := auth.ParsePrivilege(q.Privilege)
		return errors.Join(err, p.RevokePrivileges(q.Role, privilege))
	case *pb.SetSettingRequest:
		setting := s.setting(q.Name)
		setting.Value, setting.Set = q.Value, true
	case *pb.ResetSettingRequest:
		setting := s.setting(q.Name)
		if setting.Value, setting.Set = setting.Default, setting.MemberValue != ""; setting.Set {
			setting.Value = setting.MemberValue
		}
	case *pb.SetLimitRequest:
		target := limits.Target{Prefix: string(q.Prefix), User: q.User}
		for _, key := range target.Borders() {
			if q.HasBorders && !slices.Contains(s.Boundaries, string(key[1:])) {
				return errors.New("a limit is set before its boundaries")
			}
		}
		return s.setLimit(limits.Limit{Target: target, Keys: *q.Keys, Bytes: *q.Bytes, Rate: *q.Rate})
	case *pb.RemoveLimitRequest:
		if !q.KeepBorders {
			return errors.New("the model keeps the boundaries of a limit")
		}
		s.Limits = s.Limits.Without(limits.Target{Prefix: string(q.Prefix), User: q.User})
	case *pb.SetPinRequest:
		s.Pins, err = s.Pins.With(pins.FromProto(q.Pin))
	case *pb.RemovePinRequest:
		s.Pins, err = s.Pins.Without(string(q.Prefix))
	case *pb.SplitShardRequest:
		for _, key := range q.Keys {
			s.keep(string(key))
		}
	case *pb.UnsplitShardsRequest:
		needed := limitBoundaries(s.Limits)
		for _, key := range q.Keys {
			if target, found := needed[string(key)]; found {
				return fmt.Errorf("%v needs the boundary %q", target, key)
			}
			s.Boundaries = slices.DeleteFunc(s.Boundaries, func(kept string) bool { return kept == string(key) })
		}
	default:
		return fmt.Errorf("a request of the type %T", request)
	}
	return err
}

func (s *State) yaml(t fataler) string {
	t.Helper()
	var b bytes.Buffer
	must(t, Export(s).WriteYAML(&b))
	return b.String()
}

func anyPassword(PasswordSource) (string, error) { return "secret", nil }

func planOf(s *State, text string, o Options) (*Plan, error) {
	f, err := Read(strings.NewReader(text))
	if err != nil {
		return nil, err
	}
	if o.Password == nil {
		o.Password = anyPassword
	}
	return NewPlan(s, f, o)
}

func (p *Plan) requests() (requests []any) {
	for _, stage := range p.stages {
		for _, s := range stage {
			requests = append(requests, s.request)
		}
	}
	return requests
}

// apply serves all requests of a plan, and returns the state.
func (s *State) apply(t fataler, text string, o Options) *State {
	t.Helper()
	plan, err := planOf(s, text, o)
	must(t, err)
	for _, request := range plan.requests() {
		must(t, s.serve(request))
	}
	return s
}

func stateOf(t fataler, text string) *State {
	t.Helper()
	return newState().apply(t, text, Options{})
}

func (s *State) withAuthentication(t fataler) *State {
	t.Helper()
	must(t, s.Policy.Enable(make([]byte, auth.TokenKeyBytes)))
	return s
}

func (p *Plan) text() string {
	var b strings.Builder
	for _, c := range p.Changes() {
		b.WriteString(c.String() + "\n")
	}
	return b.String()
}
