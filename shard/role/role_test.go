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
