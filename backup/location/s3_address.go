package location

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/kiloraft/kiloraft/internal/input"
)

const amazonEndpoint = "https://s3.amazonaws.com"

// An s3Address says where the objects of a location are.
type s3Address struct {
	bucket   string
	prefix   string // empty, or with a slash at its end
	endpoint string // scheme and host; empty for Amazon
	region   string // empty: ask the server
	lookup   minio.BucketLookupType
	// dualstack chooses Amazon's names that also have IPv6. It is the library's default, but the private DNS of a VPC
	// does not have those names.
	dualstack bool

	encryptionMethod, keyID string // as the URL has them
	encryption              encrypt.ServerSide
}

func (a s3Address) server() string { return cmp.Or(a.endpoint, amazonEndpoint) }

// url returns the URL of a file, or of the location if name is empty.
func (a s3Address) url(name string) string {
	text := strings.TrimSuffix("s3://"+a.bucket+"/"+a.prefix+name, "/")
	if a.endpoint != "" {
		text += "?endpoint=" + a.endpoint
	}
	return text
}

var regionPattern = regexp.MustCompile(`^[\w.-]*$`)

// resolveS3Address reads what follows "s3:", and completes it from the options and the environment.
func resolveS3Address(text string, options Options) (s3Address, error) {
	a, err := parseS3Address(text)
	if err != nil {
		return a, err
	}
	a.region = cmp.Or(input.Clean(options.Region), a.region, options.variable("AWS_REGION", "AWS_DEFAULT_REGION"))
	if !regionPattern.MatchString(a.region) {
		return a, fmt.Errorf("%q is not a valid region; write it like eu-central-1", a.region)
	}
	if endpoint := cmp.Or(input.Clean(options.Endpoint), a.endpoint, options.variable("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL")); endpoint != "" {
		if a.endpoint, err = parseEndpoint(endpoint); err != nil {
			return a, err
		}
	}
	// The library would leave an endpoint of Amazon's for that of the region.
	_, host, _ := strings.Cut(a.endpoint, "://")
	a.region = cmp.Or(regionOfHost(host), a.region)
	a.dualstack = strings.Contains(host, ".dualstack.") ||
		(host == "" && strings.EqualFold(options.variable("AWS_USE_DUALSTACK_ENDPOINT"), "true"))
	a.encryption, err = parseEncryption(cmp.Or(input.Clean(options.Encryption), a.encryptionMethod),
		cmp.Or(input.Clean(options.KMSKeyID), a.keyID))
	return a, err
}

// errSecretInURL does not quote the URL.
var errSecretInURL = errors.New("a URL must not hold credentials, because lists of processes and logs show it; " + credentialsAdvice)

// parseS3Address reads //BUCKET/PREFIX?QUERY. The prefix is taken as it is typed, without escapes, as Amazon's command line takes it.
func parseS3Address(text string) (s3Address, error) {
	var a s3Address
	path, query, _ := strings.Cut(text, "?")
	elements := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	if len(elements) == 0 {
		return a, errors.New("the location names no bucket; write s3://BUCKET/PREFIX")
	}
	a.bucket = elements[0]
	if strings.ContainsAny(a.bucket, ":@") {
		if strings.Contains(text, "@") {
			return a, errSecretInURL
		}
		return a, errors.New("the bucket comes first in a location, not the server; write s3://BUCKET/PREFIX?endpoint=https://HOST:PORT")
	}
	if err := s3utils.CheckValidBucketName(a.bucket); err != nil {
		return a, fmt.Errorf("%q is not a valid bucket name; use 3 to 63 letters, digits, dots and hyphens", a.bucket)
	}
	for _, element := range elements[1:] {
		if element == "." || element == ".." {
			return a, fmt.Errorf("the prefix of a location cannot have the element %q", element)
		}
		a.prefix += element + "/"
	}
	if s3utils.CheckValidObjectNamePrefix(a.prefix) != nil {
		return a, errors.New("the prefix of a location must be UTF-8 of at most 1,024 bytes")
	}
	for parameter := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		if err := a.set(parameter); err != nil {
			return a, err
		}
	}
	return a, nil
}

// set applies one NAME=VALUE of the query. It knows the spellings of other tools: force-path-style, s3ForcePathStyle, use_path_style.
func (a *s3Address) set(parameter string) error {
	name, value, _ := strings.Cut(parameter, "=")
	if unescaped, err := url.PathUnescape(value); err == nil {
		value = unescaped
	}
	switch word := strings.NewReplacer("-", "", "_", "", "aws", "").Replace(strings.ToLower(name)); {
	case word == "endpoint" || word == "endpointurl":
		a.endpoint = value
	case word == "region":
		a.region = value
	case word == "sse" || word == "serversideencryption" || word == "serverencmode":
		a.encryptionMethod = value
	case strings.HasSuffix(word, "kmskeyid") || word == "serverkmsid":
		a.keyID = value
	case strings.HasSuffix(word, "pathstyle"):
		pathStyle, err := input.ParseBool(value)
		if err != nil {
			return fmt.Errorf("%s in the location %w", name, err)
		}
		a.lookup = minio.BucketLookupDNS
		if pathStyle {
			a.lookup = minio.BucketLookupPath
		}
	case strings.Contains(word, "accesskey") || strings.Contains(word, "secret") || strings.Contains(word, "token"):
		return errSecretInURL
	default:
		return fmt.Errorf("the location has the parameter %q; it takes endpoint, region, path-style, sse and "+
			"sse-kms-key-id", name)
	}
	return nil
}

// parseEndpoint returns the scheme and the host of a server. The default scheme is https.
func parseEndpoint(text string) (string, error) {
	if strings.Contains(text, "@") {
		return "", errSecretInURL
	}
	full := text
	if !strings.Contains(text, "://") {
		full = "https://" + text
	}
	u, err := url.Parse(full)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return "", fmt.Errorf("%q is not a valid endpoint; write https://HOST or http://HOST:PORT", text)
	}
	endpoint := u.Scheme + "://" + u.Host
	if strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return "", fmt.Errorf("an endpoint has no path; write %s, and the bucket in the location: s3://BUCKET/PREFIX", endpoint)
	}
	return endpoint, nil
}
