package shard

import (
	"errors"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/internal/clusterversion"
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
		sent, err := DecodeError(s.Bytes(c.name, AppendError(nil, ErrorFor(clusterversion.V7, &c.err))))
		if got, ok := sent.(*QuotaError); err != nil || !ok || *got != c.err || !strings.HasPrefix(got.Error(), c.text) {
			t.Errorf("%s: decoded %v, %v", c.name, sent, err)
		}
		if old := ErrorFor(clusterversion.V6, &c.err); !errors.As(old, new(*InvalidError)) || old.Error() != c.err.Error() {
			t.Errorf("%s: an older client gets %#v", c.name, old)
		}
	}
	s.Check()
}
