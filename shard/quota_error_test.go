package shard

import (
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfQuotaError(t *testing.T) {
	s := goldentest.NewSamples(t, "v7_quota_error", *update)
	for _, c := range []struct {
		name string
		err  QuotaError
		text string
	}{
		{"keys", QuotaError{Prefix: "a/", Keys: 3000}, `database space exceeded: prefix "a/" has reached its quota of 3,000 keys;`},
		{"bytes", QuotaError{Prefix: "\x1b\xff", Bytes: 1 << 30}, `database space exceeded: prefix "\x1b\xff" has reached its quota of 1.0 GiB;`},
	} {
		sent, err := DecodeError(s.Bytes(c.name, AppendError(nil, &c.err)))
		if got, ok := sent.(*QuotaError); err != nil || !ok || *got != c.err || !strings.HasPrefix(got.Error(), c.text) {
			t.Errorf("%s: decoded %v, %v", c.name, sent, err)
		}
	}
	s.Check()
}
