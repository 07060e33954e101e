package cluster

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/clitest"
	"github.com/kiloraft/kiloraft/shard"
)

// The fake cluster has no calls for pins, like a node of an earlier release.
func TestPinCommandsSayWhatIsWrong(t *testing.T) {
	address := clitest.Serve(t, &clitest.Cluster{})
	for arguments, says := range map[string]string{
		"pin --nodes 1,2,3": "--prefix is missing",
		"unpin --prefix=":   "--prefix is empty",
		"pin --prefix a":    "--nodes or --locality is missing",
		"pin --prefix a --nodes 1 --locality zone=a":        "not both",
		"pin --prefix a --nodes 1,x":                        "is not a node ID",
		"pin --prefix a --nodes 2,1,2":                      "node 2 twice",
		"pin --prefix a --nodes 1,2,3 --leader 4":           "not among",
		"pin --prefix a --locality eu":                      "KEY=VALUE",
		"pin --prefix a --nodes 3,2,010 --leader 10":        "upgrade finalize",
		"pin --prefix a --locality zone=a,disk=b --dry-run": "upgrade finalize",
		"pin --prefix a --nodes 1,2,3 --leader eu":          "neither a node ID nor a locality",
		"pin --prefix a --nodes 1,2,3 --leader zone=":       "KEY=VALUE",
		"pin --prefix a --nodes 1,2,3 --leader zone=a":      "need cluster version 16",
		"pin --prefix a --nodes 1 --accept-lower-tolerance": "need cluster version 16",
		"unpin --prefix a":                                  "upgrade finalize",
		"pins":                                              "upgrade finalize",
	} {
		r := clitest.Command{}.Run(t, strings.Fields("placement "+arguments+" --endpoints "+address)...)
		if r.Code == cli.ExitDone || !strings.Contains(r.Stderr, says) {
			t.Errorf("%s: %+v", arguments, r)
		}
	}
}

func TestANoteHasTheCommandThatPinsAChange(t *testing.T) {
	pinned := func(leader uint64, nodes ...uint64) []*kiloraftpb.PinInfo {
		pin := &kiloraftpb.Pin{Prefix: []byte("u"), Nodes: nodes, Leader: leader}
		return []*kiloraftpb.PinInfo{{Pin: pin, Nodes: nodes}}
	}
	inEurope := []*kiloraftpb.PinInfo{
		{Pin: &kiloraftpb.Pin{Prefix: []byte("u"), Locality: "region=eu"}, Nodes: []uint64{1, 2, 3, 4}}}
	for _, c := range []struct {
		start, end     string
		source, target shard.NodeID
		pins           []*kiloraftpb.PinInfo
		says, command  string
	}{
		{"user/5", "user/7", 1, 4, nil, "may move them", "--prefix user/ --nodes 2,3,4"},
		{"user/", "user0", 0, 2, nil, "may move this one", "--prefix user/ --nodes 1,2,3 --leader 2"},
		{"a", "x", 1, 4, nil, "the keys of a prefix", "--prefix PREFIX --nodes 2,3,4"},
		{"user/5", "user/7", 1, 4, pinned(2, 1, 2, 3), "will undo", "--prefix u --nodes 2,3,4 --leader 2"},
		{"user/5", "user/7", 1, 4, pinned(1, 1, 2, 3, 4), "will undo", "--prefix u --nodes 2,3,4"},
		{"user/5", "user/7", 1, 4, pinned(0, 1, 2, 3, 4), "may move them", "--prefix u --nodes 2,3,4"},
		{"user/5", "user/7", 0, 2, pinned(1, 1, 2, 3, 4), "will undo", "--prefix u --nodes 1,2,3,4 --leader 2"},
		{"user/5", "user/7", 1, 4, pinned(0, 2, 3, 4), "", ""},
		{"user/5", "user/7", 0, 2, pinned(2, 1, 2, 3), "", ""},
		{"user/5", "user/7", 1, 4, inEurope, "within the locality region=eu", ""},
	} {
		d := &kiloraftpb.Descriptor{Id: 2, Start: shard.UserKey([]byte(c.start)), End: shard.UserKey([]byte(c.end))}
		for node := range uint64(3) {
			d.Replicas = append(d.Replicas, &kiloraftpb.Replica{Node: node + 1, Role: uint32(shard.Voter)})
		}
		note := manualChange{d, c.source, c.target}.note(c.pins, true)
		if (note == "") != (c.says == "") || !strings.Contains(note, c.says) ||
			(c.command != "") != strings.HasSuffix(note, "`kiloraft placement pin "+c.command+"`") {
			t.Errorf("%+v: %s", c, note)
		}
	}
}
