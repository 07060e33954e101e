package location

// The library follows no redirect, and keeps a region that was named. But AWS_REGION mostly is the machine's region,
// not the bucket's. So a bucket makes a new client when an answer names another region. It never goes to a host that an
// answer names: that would bypass a proxy or a private link.

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// regionChangesMax bounds how often one operation follows its server to another region.
const regionChangesMax = 2

// A regionalClient signs for one region, and at Amazon sends its requests there.
type regionalClient struct {
	minio.Core
	region string // empty: the library asks the server
}

// connect replaces the client. It sends no request.
func (b *bucket) connect(region string) error {
	client, err := minio.New(b.address.server(), &minio.Options{
		Creds:        b.credentials.credentials,
		Secure:       strings.HasPrefix(b.address.server(), "https:"),
		Transport:    b.transport,
		Region:       region,
		BucketLookup: b.address.lookup,
		MaxRetries:   1, // counts the first attempt
	})
	if err != nil {
		return fmt.Errorf("the endpoint %s: %w", b.address.server(), err)
	}
	client.SetS3EnableDualstack(b.address.dualstack)
	b.client.Store(&regionalClient{Core: minio.Core{Client: client}, region: region})
	return nil
}

// followRegion reports whether a client's error names another region, which later requests then use.
func (b *bucket) followRegion(used *regionalClient, err error) bool {
	var region string
	if redirect, ok := errors.AsType[redirectError](err); ok {
		region = redirect.region
	} else if response, ok := errors.AsType[minio.ErrorResponse](err); ok && isWrongRegion(response) {
		region = response.Region
	}
	return region != "" && region != used.region && regionPattern.MatchString(region) && b.connect(region) == nil
}

func isWrongRegion(response minio.ErrorResponse) bool {
	switch response.Code {
	case minio.AuthorizationHeaderMalformed, minio.InvalidRegion, "IllegalLocationConstraintException":
		return true
	}
	return false
}

// A redirectError is an answer that sends the client elsewhere. Either field may be empty.
type redirectError struct{ region, host string }

func (e redirectError) Error() string {
	switch {
	case e.host != "":
		return fmt.Sprintf("the server redirects to %.*q; if the bucket is there, name that server as the endpoint",
			answerRunesMax, e.host)
	case e.region != "":
		return fmt.Sprintf("the server redirects, because the bucket's region is %.*q; name that region's endpoint",
			answerRunesMax, e.region)
	}
	return "the server redirects, but does not say where; check the endpoint and the bucket's region"
}

func readRedirect(response *http.Response, bucket string) redirectError {
	var body struct{ Region, Endpoint string }
	_ = xml.NewDecoder(io.LimitReader(response.Body, errorBytesMax)).Decode(&body) // the headers may say it all
	if target, err := response.Location(); err == nil && body.Endpoint == "" {
		body.Endpoint = target.Host
	}
	host := strings.TrimPrefix(body.Endpoint, bucket+".")
	region := cmp.Or(response.Header.Get("X-Amz-Bucket-Region"), body.Region, regionOfHost(host))
	return redirectError{region: region, host: host}
}

// regionOfHost returns the region in the name of a host of Amazon's, or "".
func regionOfHost(host string) string { return s3utils.GetRegionFromURL(url.URL{Host: host}) }
