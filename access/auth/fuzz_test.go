package auth

import (
	"bytes"
	"errors"
	"testing"
)

func FuzzDecodePolicy(f *testing.F) {
	sample, _ := samplePolicy(f).Encode()
	f.Add(sample)
	f.Add(withPrivileges(f, Monitor|Backup).encode())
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

// FuzzCheckToken checks that only the token that was issued is accepted, whatever its encoded or its raw bytes are changed to.
func FuzzCheckToken(f *testing.F) {
	const expires = 100
	p := samplePolicy(f)
	view := NewView(p)
	token := view.NewToken(Root, p.User(Root).PasswordHash, expires)
	issued, _ := tokenEncoding.DecodeString(token)
	if _, _, err := view.CheckToken(token, expires-1); err != nil {
		f.Fatal(err)
	}
	for _, seed := range [][]byte{[]byte(token), issued, issued[:len(issued)-1], {tokenFormat, 0xff, 0xff}} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, token := range []string{string(b), tokenEncoding.EncodeToString(b)} {
			raw, _ := tokenEncoding.DecodeString(token)
			if _, _, err := view.CheckToken(token, 0); err == nil && !bytes.Equal(raw, issued) {
				t.Errorf("%q is accepted", token)
			}
		}
	})
}

func FuzzParsePrivilege(f *testing.F) {
	for _, name := range append(AllPrivileges.Names(), "", "root") {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		privilege, err := ParsePrivilege(name)
		if names := privilege.Names(); err == nil && (len(names) != 1 || names[0] != name) {
			t.Errorf("%q is %v", name, names)
		}
	})
}
