package clusterid

import (
	"flag"
	"fmt"
	"math"
	"strconv"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "rewrite the golden files")

const v15, v16 = clusterversion.V15, clusterversion.V16

func TestMemberIDsDifferBetweenClusters(t *testing.T) {
	founded, old := New(1<<44, 1, true), New(1<<44, 1, false)
	clusters := []shard.ClusterID{founded, New(2<<44, 2, true), Fork(founded, 3<<44), old}
	for _, active := range []clusterversion.Version{v15, v16} {
		for _, own := range clusters {
			id := MemberID(own, active, 3)
			for _, asked := range clusters {
				if node := NodeOf(asked, id); (node == 3) != (asked == own) || (node != 3 && node < 1<<32) {
					t.Errorf("cluster %v takes member %x of cluster %v for node %d", asked, id, own, node)
				}
			}
			if MemberID(own, active, 0) != 0 {
				t.Errorf("cluster %v has an ID for a missing leader", own)
			}
		}
		if MemberID(old, active, 3) != 3 || MemberID(Fork(old, 4<<44), active, 3) != 3 {
			t.Error("a member of an older cluster has a new ID")
		}
	}
	if fork := Fork(founded, 0); IsFork(founded) || !IsFork(fork) || !Succeeds(fork, founded) {
		t.Errorf("%v is not recognized as the fork of %v", fork, founded)
	}
}

// A program that reads numbers as doubles prints the shortest text that gives the same double.
func TestMemberIDsSurviveAsDoubles(t *testing.T) {
	for _, random := range []uint64{0, 0x5f3a9c01 << 32, math.MaxUint64} {
		for _, node := range []shard.NodeID{1, 2, 3, 255, math.MaxUint32} {
			id := MemberID(New(random, 0, true), v16, node)
			printed := strconv.FormatFloat(float64(id), 'f', -1, 64)
			if printed != strconv.FormatUint(id, 10) || len(fmt.Sprintf("%x", id)) != 14 || uint32(id) != uint32(node) {
				t.Errorf("node %d is member %x (%[2]d), which is printed as %s", node, id, printed)
			}
		}
	}
}

func TestFormatOfMemberIDs(t *testing.T) {
	founded := New(0x0102030405060708, 0x090a0b0c0d0e0f10, true)
	for name, active := range map[string]clusterversion.Version{"v15_member_ids": v15, "v16_member_ids": v16} {
		var text []byte
		for _, cluster := range []shard.ClusterID{founded, Fork(founded, 0xe1e2e3e4e5e6e7e8)} {
			text = fmt.Appendf(text, "%v %x\n", cluster, MemberID(cluster, active, 10))
		}
		goldentest.CheckFile(t, name, string(text), *update)
	}
}
