package shard

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/kit/goldentest"
)

func TestFormatOfRateLimitErrors(t *testing.T) {
	s := goldentest.NewSamples(t, "v7_rate_limit_errors", *update)
	for _, test := range []struct {
		name, says string
		err        *RateLimitError
	}{
		{"prefix", `prefix "a/\x1b\xff" is limited to 1,000 per second`, &RateLimitError{Prefix: "a/\x1b\xff", Rate: 1000, RetryAfter: time.Millisecond}},
		{"user", `user "bob" is limited to 1 per second`, &RateLimitError{User: "bob", Rate: 1, RetryAfter: time.Minute}},
	} {
		wrapped := fmt.Errorf("refused: %w", test.err)
		got, err := DecodeError(s.Bytes(test.name, AppendError(nil, wrapped)))
		if err != nil || !reflect.DeepEqual(got, test.err) || !strings.Contains(got.Error(), test.says) {
			t.Errorf("%s: decoded %v, %v", test.name, got, err)
		}
	}
	s.Check()
}
