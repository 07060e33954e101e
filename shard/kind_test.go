package shard

import (
	"errors"
	"slices"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
)

func kindsWith(is func(Kind) bool) (found []Kind) {
	for n := range kinds {
		if is(Kind(n)) {
			found = append(found, Kind(n))
		}
	}
	return found
}

// The numbers are in logs and on the wire, so what they mean never changes. TestAcceptedCommandsHaveTheirClusterVersion
// compares the table with the declared constants.
func TestTableOfKinds(t *testing.T) {
	sentBy := func(s Sender) func(Kind) bool { return func(k Kind) bool { return k.Sender() == s } }
	passesCheck := func(k Kind) bool {
		var invalid *InvalidError
		return !errors.As((&Command{Kind: k}).Check(), &invalid) || invalid.Field != "command"
	}
	for _, c := range []struct {
		what string
		is   func(Kind) bool
		want []Kind
	}{
		{"sent by clients", sentBy(SenderClient), []Kind{1, 2, 5, 6, 7, 8, 9, 21, 22, 26, 27, 28, 29, 30, 31, 40, 44, 46, 48, 64, 65, 69, 75}},
		{"sent by nodes", sentBy(SenderNode),
			[]Kind{3, 4, 15, 16, 17, 18, 24, 32, 33, 34, 35, 36, 41, 42, 43, 45, 50, 52, 55, 57, 58, 59, 60, 61, 62, 63}},
		{"proposed by leaders", sentBy(SenderLeader), []Kind{11, 12, 13, 14, 19, 20, 47, 51, 53, 54, 56}},
		{"known to Check", passesCheck,
			[]Kind{1, 2, 3, 4, 5, 6, 7, 8, 9, 15, 16, 17, 18, 21, 22, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36,
				40, 41, 42, 43, 44, 45, 48, 50, 52, 55, 57, 58, 59, 60, 61, 62, 63, 75}},
		{"logged", Kind.IsWrite,
			[]Kind{1, 2, 3, 4, 7, 8, 11, 12, 13, 14, 16, 17, 18, 19, 20, 43, 44, 45, 47, 51, 52, 53, 54, 55,
				56, 57, 60, 62, 63}},
		{"internal", Kind.IsInternal, []Kind{11, 12, 13, 14, 20, 47, 51, 53, 54, 56}},
		{"ranges", Kind.IsRange, []Kind{6, 8, 59}},
		{"about leases", Kind.IsAboutLeases, []Kind{26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36}},
		{"change a lease", Kind.ChangesLease, []Kind{26, 27}},
		{"compact", Kind.Compacts, []Kind{40, 41}},
		{"above the oldest cluster version",
			func(k Kind) bool { return (&Command{Kind: k}).ClusterVersion() > clusterversion.Oldest }, []Kind{35, 36, 48, 65, 69, 75}},
		{"of a restore", Kind.IsAboutRestore, []Kind{43, 44, 45}},
		{"about a merge", Kind.IsAboutMerge, []Kind{50, 51, 52, 53, 54, 55, 56, 57, 58}},
		{"without a name or sender", func(k Kind) bool { return (k.Name() == "") != (k.Sender() == SenderNone) }, nil},
	} {
		if got := kindsWith(c.is); !slices.Equal(got, c.want) {
			t.Errorf("%s: kinds %v, want %v", c.what, got, c.want)
		}
	}
}
