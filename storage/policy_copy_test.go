package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfPolicyCopy(t *testing.T) {
	s := goldentest.NewSamples(t, "v5_policy_copy", *update)
	s.Bytes("key", policyCopyKey())
	for _, value := range []string{"", "record"} {
		if got, err := decodePolicyCopy(s.Bytes("copy of the value '"+value+"'", appendPolicyCopy(nil, []byte(value)))); string(got) != value || err != nil {
			t.Errorf("%q is decoded as %q, %v", value, got, err)
		}
	}
	s.Check()
}

func FuzzPolicyCopy(f *testing.F) {
	fuzzDecoder(f, decodePolicyCopy, appendPolicyCopy, appendPolicyCopy(nil, []byte("record")))
}
