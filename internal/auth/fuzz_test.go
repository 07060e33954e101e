package auth

import (
	"bytes"
	"testing"
)

func FuzzDecodePolicy(f *testing.F) {
	sample, _ := samplePolicy(f).Encode()
	f.Add(sample)
	f.Fuzz(func(t *testing.T, record []byte) {
		p, err := DecodePolicy(record)
		if err != nil {
			return
		}
		view := NewView(p)
		for _, u := range p.Users {
			if r := view.Rights(u.Name); !r.Includes(r) {
				t.Errorf("the rights of %q do not include themselves", u.Name)
			}
		}
		first, err := p.Encode()
		if err != nil {
			return
		}
		again, err := DecodePolicy(first)
		if err != nil {
			t.Fatal(err)
		}
		if second, _ := again.Encode(); !bytes.Equal(first, second) {
			t.Errorf("%x is encoded as %x", first, second)
		}
	})
}
