package clusterid

import (
	"flag"
	"fmt"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func TestMemberIDsDifferBetweenClusters(t *testing.T) {
	founded, old := New(1<<32, 1, true), New(1<<32, 1, false)
	clusters := []shard.ClusterID{founded, New(2<<32, 2, true), Fork(founded, 3<<32), old}
	for _, own := range clusters {
		id := MemberID(own, 3)
		for _, asked := range clusters {
			if node := NodeOf(asked, id); (node == 3) != (asked == own) || (node != 3 && node < 1<<32) {
				t.Errorf("cluster %v takes member %x of cluster %v for node %d", asked, id, own, node)
			}
		}
		if MemberID(own, 0) != 0 {
			t.Errorf("cluster %v has an ID for a missing leader", own)
		}
	}
	if MemberID(old, 3) != 3 || MemberID(Fork(old, 4<<32), 3) != 3 {
		t.Error("a member of an older cluster has a new ID")
	}
	if fork := Fork(founded, 0); IsFork(founded) || !IsFork(fork) || !Succeeds(fork, founded) {
		t.Errorf("%v is not recognized as the fork of %v", fork, founded)
	}
}

func TestFormatOfMemberIDs(t *testing.T) {
	founded := New(0x0102030405060708, 0x090a0b0c0d0e0f10, true)
	var text []byte
	for _, cluster := range []shard.ClusterID{founded, Fork(founded, 0xe1e2e3e4e5e6e7e8)} {
		text = fmt.Appendf(text, "%v %x\n", cluster, MemberID(cluster, 10))
	}
	goldentest.CheckFile(t, "v15_member_ids", string(text), *update)
}
