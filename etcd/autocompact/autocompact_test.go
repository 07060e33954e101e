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

func FuzzParse(f *testing.F) {
	f.Add("1h0.5s")
	f.Add("7 revisions")
	f.Fuzz(func(t *testing.T, text string) {
		p, _ := Parse(text)
		if again, err := Parse(p.String()); err != nil || again != p {
			t.Errorf("%q is %v, and that is %v, %v", text, p, again, err)
		}
	})
}
