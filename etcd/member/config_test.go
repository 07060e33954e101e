package member

import (
	"reflect"
	"testing"
)

func TestParseCluster(t *testing.T) {
	got, err := ParseCluster("b=https://[::1]:2380, a=http://x:2,a=http://x:1,")
	want := []Peer{{Name: "a", URLs: []string{"http://x:2", "http://x:1"}}, {Name: "b", URLs: []string{"https://[::1]:2380"}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	for _, bad := range []string{"a", "a=x:1", "a=http://x", "a=http://x:", "a=ftp://x:1", "a=http://x:1/path"} {
		if peers, err := ParseCluster(bad); err == nil {
			t.Errorf("%q is accepted as %v", bad, peers)
		}
	}
}

func FuzzParseCluster(f *testing.F) {
	f.Add("a=http://x:1,b=https://[::1]:2380")
	f.Fuzz(func(t *testing.T, text string) {
		peers, _ := ParseCluster(text)
		for _, p := range peers {
			if _, err := Address(p.URLs[0]); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestIsAt(t *testing.T) {
	for _, c := range []struct {
		url, address string
		want         bool
	}{
		{"http://LocalHost:1", "127.0.0.1:1", true},
		{"https://0.0.0.0:1", "localhost:1", true},
		{"http://[fd00:0::1]:1", "[fd00::1]:1", true},
		{"http://a:1", "a:2", false},
		{"a:1", "", false},
	} {
		if got := IsAt(c.url, c.address); got != c.want {
			t.Errorf("%s at %s: %v", c.url, c.address, got)
		}
	}
}
