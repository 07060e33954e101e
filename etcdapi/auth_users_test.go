package etcdapi

import (
	"encoding/base64"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A supplied hash is refused as invalid, or has a cost that a node can afford.
func FuzzDecodeHash(f *testing.F) {
	f.Add("?")
	for _, cost := range []string{"04", "14", "31"} {
		f.Add(base64.StdEncoding.EncodeToString([]byte("$2a$" + cost + "$" + strings.Repeat("a", 53))))
	}
	f.Fuzz(func(t *testing.T, encoded string) {
		hash, err := decodeHash(encoded)
		if status.Code(err) == codes.InvalidArgument {
			return
		}
		if cost, costErr := bcrypt.Cost(hash); err != nil || costErr != nil || cost > 14 {
			t.Errorf("%q: %v; the cost is %d, %v", hash, err, cost, costErr)
		}
	})
}
