package auth

import (
	"regexp"

	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// costMax bounds the hashes that callers supply. One login at this cost takes a core for about a second.
const costMax = 14

var (
	errNotBcrypt   = status.Error(codes.InvalidArgument, "kiloraft: the hashed password is not a hash of bcrypt")
	errCostTooHigh = status.Errorf(codes.InvalidArgument, "kiloraft: the hashed password has a bcrypt cost above %d, so a login would take seconds; set the password anew", costMax)
)

var bcryptHash = regexp.MustCompile(`^\$2[abxy]?\$\d\d\$[./A-Za-z0-9]{53}$`)

// CheckHash returns a status unless a hash that a caller supplies is one of bcrypt, with a cost that a node can afford.
func CheckHash(hash []byte) error {
	switch cost, err := bcrypt.Cost(hash); {
	case err != nil || !bcryptHash.Match(hash):
		return errNotBcrypt
	case cost > costMax:
		return errCostTooHigh
	}
	return nil
}
