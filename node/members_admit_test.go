package node

import (
	"testing"

	"github.com/kiloraft/kiloraft/meta/catalog"
)

func TestWhoReplacesADecommissionedMember(t *testing.T) {
	for name, c := range map[string]struct {
		listed *catalog.Member
		want   bool
	}{
		"an empty store":                  {&catalog.Member{ID: 5, Token: 1, Name: "c"}, true},
		"one in place of an added member": {&catalog.Member{ID: 5, Token: 1, Name: "c", AddedAs: 3}, true},
		"nobody":                          {nil, false},
		"the member itself":               {&catalog.Member{ID: 3, Token: 1, Name: "c"}, false},
		"a reserved ID":                   {&catalog.Member{ID: 5, Name: "c"}, false},
		"a member that was added since":   {&catalog.Member{ID: 5, Token: 1, Name: "c", AddedAs: 4}, false},
		"a member with another name":      {&catalog.Member{ID: 5, Token: 1, Name: "d"}, false},
		"a member that is being removed":  {&catalog.Member{ID: 5, Token: 1, Name: "c", Leaving: true}, false},
	} {
		if got := replaces(c.listed, 3, "c"); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
