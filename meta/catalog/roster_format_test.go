package catalog

import (
	"reflect"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfRoster(t *testing.T) {
	s := goldentest.NewSamples(t, "v8_roster", *update)
	s.Bytes("key", RosterKey())
	roster := Roster{
		{ID: 1, Role: Voting, Token: 1 << 63, Address: "a:2380", Started: true, Takeover: Loads, EtcdDigest: 300, Name: "a",
			PeerURLs: []string{"https://a:2380", "https://a2:2380"}, ClientURLs: []string{"https://a:2379"}},
		{ID: 2, Role: Joining, Takeover: AwaitsLoad, PeerURLs: []string{"http://b:2380"}},
		{ID: 3, Role: Learning, Leaving: true, Takeover: Fences, PeerURLs: []string{"http://c:2380"}},
		{ID: 300, Role: Promoted, Takeover: TakenOver, PeerURLs: []string{"http://d:2380"}},
	}
	got, err := DecodeRoster(s.Bytes("each role, step and flag", roster.encode()))
	if err != nil || !reflect.DeepEqual(got, roster) {
		t.Errorf("%+v is decoded as %+v, %v", roster, got, err)
	}
	s.Check()
}

func TestFormatOfUnansweredPromotion(t *testing.T) {
	s := goldentest.NewSamples(t, "v9_roster", *update)
	roster := Roster{{ID: 2, Token: 7, Started: true, PromotionUnanswered: true, PeerURLs: []string{"http://b:2380"}}}
	got, err := DecodeRoster(s.Bytes("an unanswered promotion", roster.encode()))
	if err != nil || !reflect.DeepEqual(got, roster) {
		t.Errorf("%+v is decoded as %+v, %v", roster, got, err)
	}
	s.Check()
}

func TestFormatOfMemberIdentities(t *testing.T) {
	s := goldentest.NewSamples(t, "v13_roster", *update)
	roster := Roster{
		{ID: 1, Token: 7, ClusterTokenDigest: 1 << 63, Name: "a", PeerURLs: []string{"http://a:2380"}},
		{ID: 5, Token: 9, AddedAs: 2, PeerURLs: []string{"http://b:2380"}},
	}
	got, err := DecodeRoster(s.Bytes("a token's digest, and the ID from MemberAdd", roster.encode()))
	if err != nil || !reflect.DeepEqual(got, roster) {
		t.Errorf("%+v is decoded as %+v, %v", roster, got, err)
	}
	s.Check()
}
