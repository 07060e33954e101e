package auth

import (
	"bytes"
	"errors"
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

// FuzzDecodeExport also checks that a policy arrives unchanged, and leaves without its token key.
func FuzzDecodeExport(f *testing.F) {
	tokenKey, source := bytes.Repeat([]byte{7}, TokenKeyBytes), &Policy{}
	if err := errors.Join(source.AddUser(Root, nil, true), source.GrantRole(Root, Root), source.Enable(tokenKey)); err != nil {
		f.Fatal(err)
	}
	seed, _ := source.Export()
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		imported, err := DecodeExport(b)
		if err != nil {
			return
		}
		target := &Policy{}
		target.Replace(imported, tokenKey)
		exported, _ := target.Export()
		again, err := DecodeExport(exported)
		if err != nil || !bytes.Equal(again.content(), imported.content()) || bytes.Equal(again.TokenKey, tokenKey) || target.Enabled != bytes.Equal(target.TokenKey, tokenKey) {
			t.Errorf("%+v becomes %+v, and then %+v, %v", imported, target, again, err)
		}
	})
}
