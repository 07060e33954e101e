package sim

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestContentVerdicts(t *testing.T) {
	m := newModel()
	one, gone, two, three := version{revision: 1, found: true, value: "1"}, version{revision: 3}, version{revision: 5, found: true, value: "2"}, version{revision: 7, found: true, value: "3"}
	later := version{revision: 9, found: true, value: "4"}
	for _, v := range []version{one, gone, two, three, later} {
		m.write("a", v)
	}
	one.meta, gone.meta = shard.KeyMeta{CreateRevision: 1, Version: 1}, shard.KeyMeta{Version: 1}
	two.meta, three.meta = shard.KeyMeta{CreateRevision: 5, Version: 1}, shard.KeyMeta{CreateRevision: 5, Version: 2}
	m.write("b", one)
	m.writeMarker("b", 4)
	m.writeMarker("none", 4)
	marker := version{revision: 1, found: true, marker: 4}
	if why := m.differs("none", []version{{marker: 4}}, 0, 8); why != "" || m.get("none", 8) != (version{}) || m.get("b", 8) != one {
		t.Errorf("%s; %v, %v", why, m.get("none", 8), m.get("b", 8))
	}
	for key, cases := range map[string][]struct {
		name        string
		held        []version
		gcThreshold shard.Revision
		want        string
	}{"b": {
		{"a marker", []version{one, marker}, 0, ""},
		{"the version that it refers to was removed", []version{marker}, 4, "\"1\" of revision 1 is missing"},
		{"it is missing", []version{one}, 3, "the marker at revision 4"},
		{"it was removed", []version{one}, 4, ""},
		{"another one", []version{one, {revision: 1, found: true, marker: 5}}, 0, "never written"},
		{"one of something else", []version{one, {revision: 2, found: true, marker: 4}}, 0, "never written"},
	}, "a": {
		{"everything", []version{one, gone, two, three}, 0, ""},
		{"nothing was removed below the GC threshold", []version{one, gone, two, three}, 6, ""},
		{"everything was removed below the GC threshold", []version{two, three}, 6, ""},
		{"a tombstone was removed with what it shadows", []version{two, three}, 4, ""},
		{"a tombstone is left", []version{gone, two, three}, 4, ""},
		{"a tombstone was removed first", []version{one, two, three}, 4, "is visible at the GC threshold"},
		{"a tombstone was removed first, far below", []version{one, two, three}, 6, ""},
		{"the newest below the GC threshold is missing", []version{three}, 6, "\"2\" of revision 5 is missing"},
		{"one above the GC threshold is missing", []version{one, gone, three}, 4, "\"2\" of revision 5 is missing"},
		{"the newest is missing", []version{one, gone, two}, 0, "\"3\" of revision 7 is missing"},
		{"a tombstone above the GC threshold is missing", []version{one, two, three}, 2, "tombstone of revision 3 is missing"},
		{"nothing is left", nil, 8, "\"3\" of revision 7 is missing"},
		{"one that was not applied yet", []version{one, gone, two, three, later}, 0, "never written"},
		{"another version number", []version{two, {revision: 7, found: true, value: "3", meta: two.meta}}, 6, "it records"},
		{"another value", []version{{revision: 1, found: true, value: "x"}, gone, two, three}, 4, "never written"},
	}} {
		for _, c := range cases {
			t.Run(c.name, func(t *testing.T) {
				var err error
				if why := m.differs(key, c.held, c.gcThreshold, 8); why != "" {
					err = errors.New(why)
				}
				verdict(t, err, c.want)
			})
		}
	}
}
