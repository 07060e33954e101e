package address

import (
	"fmt"
	"strings"
	"testing"
)

func TestSpellingsOfAnAddress(t *testing.T) {
	for want, texts := range map[string][]string{
		"n1.example.org:7400": {"n1.example.org:7400", "N1.Example.ORG:7400", " n1.example.org:7400\r", "n1.example.org\r:7400", "HTTP://n1.example.org:7400/",
			"https://n1.example.org:7400", "n1.example.org:7400/", `"n1.example.org:7400"`, "\ufeffn1.example.org:07400"},
		"[fd00::a]:1":      {"[fd00::a]:1", "http://[FD00:0::A]:1"},
		"[fe80::1%enP0]:1": {"[FE80::1%enP0]:1"},
		":7400":            {":7400"},
		"my_node:80":       {"my_node:http"},
	} {
		for _, text := range texts {
			if a, err := Parse(text); err != nil || a.String() != want || a.NeedsTLS() != strings.HasPrefix(text, "https") {
				t.Errorf("%q is %#v, %v; want %s", text, a, err, want)
			}
		}
	}
}

func TestWhatIsNoAddress(t *testing.T) {
	for text, want := range map[string]string{
		"": "is not host:port", "n1": "is not host:port", "n1:": "is not host:port", "https://n1": "is not host:port",
		"n1:65536": "up to 65535", "n1:-1": "up to 65535", "::1:7400": "in brackets", "unix:///run/k.sock": "http:// or https://",
		"n1=http://n1:2380": "http:// or https://", "http://n1:7400/v3": "give n1:7400 alone", "$(POD_NAME).kiloraft:7400": "neither a name",
		"n 1:7400": "neither a name", "https://root:secret@n1:7400": "user name",
	} {
		if a, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q is %v, %v; want an error with %q", text, a, err, want)
		}
	}
}

func TestLists(t *testing.T) {
	list, err := ParseList("b:2, http://A:1,\r", "", "a:1 c:3\r\nhttps://b:2")
	if got := fmt.Sprint(list); err != nil || got != "[b:2 a:1 c:3]" || !list[0].NeedsTLS() {
		t.Errorf("%#v, %v", list, err)
	}
	if list, err := ParseList("a:1,b"); err == nil {
		t.Errorf("an address without a port was left out: %v", list)
	}
}

// FuzzParse checks that the text of an address is read as that address, also in a list.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"a:1", "HTTPS://[::FFFF:1.2.3.4]:1/", "[fe80::1%a,b]:1", ":0", "İ:1", "[a]:1"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		a, err := Parse(text)
		if err != nil {
			return
		}
		a.Scheme = ""
		if again, err := ParseList(a.String()); err != nil || len(again) != 1 || again[0] != a {
			t.Fatalf("%q is %v, and that is %v, %v", text, a, again, err)
		}
	})
}
