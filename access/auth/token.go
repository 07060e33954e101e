package auth

// A token is the user's name, its expiry, and an HMAC-SHA256 over these, the hash of the password that was verified, and
// the revision at which that was set. So no node stores tokens, and every node that has the policy can check them, also
// after a restart.

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kiloraft/kiloraft/internal/codec"
)

// TokenKeyBytes is the length of Policy.TokenKey.
const TokenKeyBytes = 32

const (
	tokenFormat = 1
	// tokenBytesMax is more than the token of the longest name has.
	tokenBytesMax = 512
)

var tokenEncoding = base64.RawURLEncoding.Strict()

// NewToken returns a token for a user whose password the caller has verified against passwordHash. It is valid before the Unix time
// expires, in seconds. Authentication must be on.
func (v *View) NewToken(user string, passwordHash []byte, expires uint64) string {
	claims := codec.AppendBytes(codec.AppendUvarints([]byte{tokenFormat}, expires), user)
	verified := v.userOrNobody(user)
	verified.PasswordHash = passwordHash
	return tokenEncoding.EncodeToString(append(claims, v.sign(claims, &verified)...))
}

// CheckToken returns the rights of a token's user and its expiry, or "invalid auth token". now is the Unix time in seconds.
func (v *View) CheckToken(token string, now uint64) (rights *Rights, expires uint64, err error) {
	if len(token) > tokenBytesMax || !v.policy.Enabled {
		return nil, 0, rpctypes.ErrGRPCInvalidAuthToken
	}
	raw, err := tokenEncoding.DecodeString(token)
	r := codec.NewReader(raw)
	r.Format(tokenFormat)
	expires, name, signature := r.Uvarint(), r.Bytes(), r.Take(sha256.Size)
	if err != nil || r.Done() != nil {
		return nil, 0, rpctypes.ErrGRPCInvalidAuthToken
	}
	// The signature is computed for an unknown user too, so that the time does not tell which names exist.
	u := v.userOrNobody(string(name))
	if !hmac.Equal(signature, v.sign(raw[:len(raw)-sha256.Size], &u)) || len(u.PasswordHash) == 0 || now >= expires {
		return nil, 0, rpctypes.ErrGRPCInvalidAuthToken
	}
	return v.Rights(string(name)), expires, nil
}

func (v *View) userOrNobody(name string) User {
	if u := v.policy.User(name); u != nil {
		return *u
	}
	return User{}
}

func (v *View) sign(claims []byte, u *User) []byte {
	mac := hmac.New(sha256.New, v.policy.TokenKey)
	mac.Write(claims)
	mac.Write(u.password())
	return mac.Sum(nil)
}
