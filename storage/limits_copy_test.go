package storage

import (
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfLimitsCopy(t *testing.T) {
	s := goldentest.NewSamples(t, "v7_limits_copy", *update)
	s.Bytes("key", limitsCopyKey())
	s.Bytes("copy of the value 'record'", appendPolicyCopy(nil, []byte("record")))
	s.Check()
}
