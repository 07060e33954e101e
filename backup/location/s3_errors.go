package location

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"

	"github.com/minio/minio-go/v7"
)

// A notS3Error is an answer of something else than S3: a console, or a proxy that lacks its backend.
type notS3Error struct{ status int }

func (e notS3Error) Error() string {
	return fmt.Sprintf("the server returned %d %s, which is not an S3 response; check the endpoint's port",
		e.status, http.StatusText(e.status))
}

// A deniedError is ErrDenied in the server's words.
type deniedError struct{ error }

func (deniedError) Is(target error) bool { return target == ErrDenied }

// explain returns whether another attempt may succeed, and the error as a user should read it.
func (b *bucket) explain(err error) (transient bool, _ error) {
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok {
		return b.explainResponse(response)
	}
	if failed, ok := errors.AsType[*url.Error](err); ok && failed == err {
		err = failed.Err // without the URL, which the caller names
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, foreign := errors.AsType[notS3Error](err)
	_, redirected := errors.AsType[redirectError](err)
	switch {
	case foreign, redirected, errors.Is(err, ErrTooLarge), errors.Is(err, errUnsorted):
		return false, err
	case untrusted:
		return false, fmt.Errorf("%w; if a private CA signed it, set AWS_CA_BUNDLE to the CA certificate", err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return false, errors.New("the server does not use TLS; begin the endpoint with http://")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return true, fmt.Errorf("the server has not responded for %v", b.timing.stall)
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return true, errors.New("the server's response was truncated")
	}
	return true, err
}

// answerRunesMax bounds what an error quotes of a server's text.
const answerRunesMax = 200

// statusClientClosedRequest is nginx's status for a request whose connection broke.
const statusClientClosedRequest = 499

// explainResponse calls all transient that minio-go would repeat (its retry.go), because its own retries are off.
func (b *bucket) explainResponse(response minio.ErrorResponse) (transient bool, _ error) {
	answer := fmt.Sprintf("the server returned %d %.*q",
		response.StatusCode, answerRunesMax, response.Code+": "+response.Error())
	advise := func(format string, args ...any) error {
		return errors.New(answer + "; " + fmt.Sprintf(format, args...))
	}
	if isWrongRegion(response) {
		return false, advise("check the endpoint and the bucket's region, which the server reports as %.*q",
			answerRunesMax, response.Region)
	}
	switch response.Code {
	case minio.NoSuchKey:
		return false, ErrNotFound
	case minio.NoSuchBucket:
		return false, fmt.Errorf("the bucket %s does not exist; create it, or check its name and the endpoint", b.address.bucket)
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "InvalidTokenId":
		return false, advise("check the credentials from %s", b.credentials.name)
	case "ExpiredToken", "ExpiredTokenException": // their source may be about to renew them
		return true, advise("check the credentials from %s", b.credentials.name)
	case minio.AccessDenied, "AllAccessDisabled":
		return false, deniedError{advise("the credentials from %s lack that permission; "+
			"a backup puts, gets, lists and deletes objects", b.credentials.name)}
	case "RequestTimeTooSkewed":
		return false, advise("correct this machine's clock")
	case "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded", "QuotaExceeded", "InsufficientCapacity":
		return false, advise("the bucket is full; make room in it")
	case "InvalidObjectState":
		return false, advise("the file is archived; bring it back to a storage class that can be read")
	case "BadDigest", "IncompleteBody", "OperationAborted", "RequestError", "RequestTimeout", "InternalError",
		"SlowDown", "SlowDownRead", "SlowDownWrite", "Throttling", "ThrottlingException", "RequestLimitExceeded",
		"RequestThrottled":
		return true, errors.New(answer)
	}
	switch status := response.StatusCode; status {
	case 0: // the library has refused the answer
		return false, fmt.Errorf("the server did not return an S3 response (%.*q); check the endpoint",
			answerRunesMax, response.Error())
	case http.StatusInsufficientStorage:
		return false, advise("the bucket is full; make room in it")
	case http.StatusRequestTimeout, http.StatusTooManyRequests, statusClientClosedRequest:
		return true, errors.New(answer)
	case http.StatusBadRequest, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusConflict,
		http.StatusPreconditionFailed: // servers do not agree on how they refuse to change a locked object
		return false, deniedError{errors.New(answer)}
	default:
		return status >= http.StatusInternalServerError && status != http.StatusNotImplemented, errors.New(answer)
	}
}
