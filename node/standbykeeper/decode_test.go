package standbykeeper

import (
	"errors"
	"testing"

	"github.com/kiloraft/kiloraft/shard"
)

func FuzzDecode(f *testing.F) {
	f.Add(FirstRecord())
	f.Add([]byte{})
	f.Add([]byte{0xff})
	f.Fuzz(func(t *testing.T, value []byte) {
		r, err := Decode(value)
		if errors.Is(err, shard.ErrMalformed) {
			return
		}
		if err != nil || Serves(r) != (StateName(r) == "serving") {
			t.Errorf("%v, %v", r, err)
		}
	})
}
