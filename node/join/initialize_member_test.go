package join

import (
	"slices"
	"testing"

	etcdmember "github.com/kiloraft/kiloraft/etcd/member"
	"github.com/kiloraft/kiloraft/shard"
)

func TestARejoiningMemberPassesOverAReusedAddress(t *testing.T) {
	own, stranger := shard.ClusterID{1}, shard.ClusterID{2}
	list, _ := etcdmember.ParseCluster("a=http://a:1,b=http://b:1,c=http://c:1")
	cfg := &etcdmember.Config{Name: "a", InitialCluster: list, Existing: true, Rejoins: own.String()}
	d := newMemberStart(cfg, false).decide(1, map[string]introduced{
		"b:1": {Introduction: Introduction{Cluster: stranger}},
		"c:1": {Introduction: Introduction{Cluster: own}},
	})
	if d.err != nil || !slices.Equal(d.members, []string{"c:1"}) {
		t.Errorf("it joins at %v: %v", d.members, d.err)
	}
}
