package clusterid

import (
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func TestForks(t *testing.T) {
	founded, other := shard.ClusterID{6: 0x41, 7: 9, 8: 0x80, 15: 1}, shard.ClusterID{6: 0x41, 8: 0x80, 15: 2}
	first, sibling := Fork(founded, 0x0102030405060708), Fork(founded, 0)
	if want := "01020304-0506-8001-8000-000000000001"; first.String() != want || !IsFork(first) || IsFork(founded) {
		t.Errorf("the fork of %v is %v, want %s", founded, first, want)
	}
	second := Fork(first, 0)
	for pair, want := range map[[2]shard.ClusterID]bool{
		{first, founded}: true, {second, founded}: true, {second, first}: true,
		{founded, first}: false, {first, sibling}: false, {first, other}: false, {founded, founded}: false,
	} {
		if Succeeds(pair[0], pair[1]) != want {
			t.Errorf("Succeeds%v is not %v", pair, want)
		}
	}
	for range 300 {
		if second = Fork(second, 0); !IsFork(second) {
			t.Fatalf("%v is no fork", second)
		}
	}
}
