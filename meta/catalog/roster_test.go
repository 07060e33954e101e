package catalog

import (
	"reflect"
	"testing"
)

var someRoster = Roster{
	{ID: 1, Token: 7, Address: "a:1", Started: true, Leaving: true, Name: "a", PeerURLs: []string{"http://a:1", "http://a:2"},
		ClientURLs: []string{"http://a:3"}},
	{ID: 300, Role: Promoted, PeerURLs: []string{"https://b:1"}},
}

func TestRosterSurvivesItsEncoding(t *testing.T) {
	if got, err := DecodeRoster(someRoster.encode()); err != nil || !reflect.DeepEqual(got, someRoster) {
		t.Errorf("got %v, %v", got, err)
	}
}

func FuzzDecodeRoster(f *testing.F) {
	f.Add(someRoster.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := DecodeRoster(b); err == nil && r != nil {
			if again, err := DecodeRoster(r.encode()); err != nil || !reflect.DeepEqual(again, r) {
				t.Errorf("%v becomes %v, %v", r, again, err)
			}
		}
	})
}
