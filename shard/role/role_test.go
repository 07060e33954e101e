package role

import "testing"

func FuzzDecodeAssignment(f *testing.F) {
	f.Add(Assignment{Role{Number: 3, Mode: Following, Floor: 7}, 9}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := DecodeAssignment(b)
		if err != nil {
			return
		}
		if again, err := DecodeAssignment(a.Encode()); err != nil || again != a || a.Floor > a.Revision {
			t.Errorf("%+v has become %+v, %v", a, again, err)
		}
	})
}

func FuzzDecodeDeposit(f *testing.F) {
	f.Add(Deposit{Revision: 7, Read: true}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := DecodeDeposit(b)
		if err != nil {
			return
		}
		if again, err := DecodeDeposit(d.Encode()); err != nil || again != d || d.Revision == 0 {
			t.Errorf("%+v has become %+v, %v", d, again, err)
		}
	})
}
