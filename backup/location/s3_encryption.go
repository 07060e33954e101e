package location

import (
	"errors"
	"fmt"
	"strings"

	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// parseEncryption returns what puts ask of the server, or nil. A key's ID implies aws:kms.
func parseEncryption(method, keyID string) (encrypt.ServerSide, error) {
	isKMS, isAES := strings.EqualFold(method, "aws:kms"), strings.EqualFold(method, "AES256")
	switch {
	case method == "" && keyID == "":
		return nil, nil
	case method == "" || isKMS:
		return encrypt.NewSSEKMS(keyID, nil)
	case !isAES:
		return nil, fmt.Errorf("%q is not a server-side encryption method; use AES256 or aws:kms", method)
	case keyID != "":
		return nil, errors.New("server-side encryption with AES256 does not take a key ID; use aws:kms")
	}
	return encrypt.NewSSE(), nil
}

// encryptionAdvice is for a put that was denied. S3 does not say which condition of a policy has failed.
func (b *bucket) encryptionAdvice() string {
	if b.address.encryption == nil {
		return "if the bucket requires server-side encryption, pass --s3-sse AES256 or --s3-sse aws:kms"
	}
	return "the bucket may require a different --s3-sse or --s3-sse-kms-key-id, " +
		"and a KMS key requires the kms:GenerateDataKey permission"
}
