package shard

import (
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfHistoriesAndConfirmedStarts(t *testing.T) {
	s, key := goldentest.NewSamples(t, "v16_history", *update), []byte("\x02a")
	add := func(name string, c Command) {
		var got Command
		err := DecodeCommand(s.Bytes(name, AppendCommand(nil, &c)), &got)
		if err != nil || !sameCommand(&got, &c) || got.Check() != nil || got.ClusterVersion() != clusterversion.V16 {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
	}
	add("newest history", Command{Kind: KindHistory, Key: key, AtNewest: true, KeysOnly: true})
	add("history at a revision", Command{Kind: KindHistory, Key: key, Revision: 300, Limit: 10})
	add("confirmed start", Command{Kind: KindWatch, Start: key, End: []byte("\x02b"), Watch: WatchConfirmsStart})
	s.Check()
}

func TestHistoriesThatAreRefused(t *testing.T) {
	key := []byte("\x02a")
	for _, c := range []Command{
		{Revision: 1}, {Key: []byte("\x01a"), AtNewest: true}, {Key: key}, {Key: key, Revision: 1, AtNewest: true},
		{Key: key, Revision: 1, AnyReplica: true}, {Key: key, Revision: 1, Reverse: true},
	} {
		if c.Kind = KindHistory; c.Check() == nil {
			t.Errorf("%+v is accepted", c)
		}
	}
}
