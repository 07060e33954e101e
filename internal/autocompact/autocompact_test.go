package autocompact

import "testing"

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"retention": "retention", " Off": "off", "480m": "8h", "3650d": "3650d", "1000revisions": "1000 revisions",
		"": "", "1000": "", "0s": "", "-1h": "", "3651d": "", "0 revisions": "", "-1 revisions": "",
	} {
		p, err := Parse(text)
		if again, _ := Parse(p.String()); (err != nil) != (want == "") || (err == nil && p.String() != want) || again != p {
			t.Errorf("%q is %v, %v; want %q", text, p, err, want)
		}
	}
}
