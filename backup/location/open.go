package location

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/kiloraft/kiloraft/internal/input"
)

// Options say how to reach a location. All but Getenv and Closed concern S3 only.
type Options struct {
	// Endpoint is the URL of a server other than Amazon's. Without it, the location's ?endpoint= counts,
	// then AWS_ENDPOINT_URL_S3, then AWS_ENDPOINT_URL.
	Endpoint string
	// Region is the bucket's region. Without it, the location's ?region= counts, then AWS_REGION, then
	// AWS_DEFAULT_REGION; then the server is asked.
	Region string
	// CredentialsFile has the format of ~/.aws/credentials. It takes precedence over the variables.
	CredentialsFile string
	// InstanceRole takes the credentials from the metadata address of the machine or container.
	InstanceRole bool
	// CAFile has certificates in PEM that are trusted instead of the system's. The default is AWS_CA_BUNDLE.
	CAFile string
	// Encryption is the server-side encryption that puts ask for: AES256 or aws:kms. KMSKeyID names the key of the
	// latter. Without them, the location's ?sse= and ?sse-kms-key-id= count.
	Encryption, KMSKeyID string
	// Warn is told, after the first put, what is wrong with the bucket's lifecycle rules. It may be nil.
	Warn func(text string)
	// Getenv returns a variable of the environment. The default is os.Getenv.
	Getenv func(name string) string
	// Closed makes what this user may not read in the subfolders of a folder count as absent, and is told once for each
	// subfolder. That suits a writer. A reader leaves it nil, or it might take an old backup for the newest.
	Closed func(error)

	timing    *timing           // nil, except in tests
	transport http.RoundTripper // likewise
}

// variable returns the first of the named variables that is set.
func (o Options) variable(names ...string) string {
	getenv := o.Getenv
	if getenv == nil {
		getenv = os.Getenv
	}
	for _, name := range names {
		if value := input.Clean(getenv(name)); value != "" {
			return value
		}
	}
	return ""
}

const forms = "a directory or s3://BUCKET/PREFIX"

// schemePattern also matches a URL with too few slashes, which would otherwise become a folder.
var schemePattern = regexp.MustCompile(`^(?i)([a-z][a-z0-9+.-]*:/|s3:|s3//|file:)`)

// remotePattern matches USER@HOST:PATH, as scp and rsync take it.
var remotePattern = regexp.MustCompile(`^[\w.-]+@[\w.-]+:`)

// Open returns the location that text names: a path, file:///path or s3://bucket/prefix. It creates
// nothing, and sends no request. The first Put creates a missing folder, if its parent exists.
func Open(_ context.Context, text string, options Options) (Location, error) {
	text = input.Clean(text)
	if text == "" {
		return nil, errors.New("the location is empty; name " + forms)
	}
	if remotePattern.MatchString(text) {
		return nil, errors.New("a location cannot be a directory on another machine; mount it, " +
			"or use s3://BUCKET/PREFIX")
	}
	path := text
	if match := schemePattern.FindString(text); match != "" {
		scheme := strings.ToLower(strings.TrimRight(match, ":/"))
		rest := strings.TrimPrefix(text[len(scheme):], ":")
		var err error
		switch scheme {
		case "s3":
			return openS3(rest, options)
		case "file":
			if path, err = fileURLPath(rest); err != nil {
				return nil, err
			}
		case "http", "https":
			return nil, fmt.Errorf("a location cannot begin with %s://; for a server with the API of S3, write s3://BUCKET/PREFIX?endpoint=%[1]s://HOST:PORT", scheme)
		default:
			return nil, fmt.Errorf("a location cannot begin with %s://; name %s", scheme, forms)
		}
	}
	root, err := absolutePath(path, options)
	if err != nil {
		return nil, err
	}
	return openFolder(root, options.Closed)
}

// fileURLPath returns the path of a URL, given what follows "file:".
func fileURLPath(rest string) (string, error) {
	if afterSlashes, found := strings.CutPrefix(rest, "//"); found {
		switch host, _, _ := strings.Cut(afterSlashes, "/"); host {
		case "", ".", "..", "~":
			rest = afterSlashes
		case "localhost":
			rest = afterSlashes[len(host):]
		default:
			return "", fmt.Errorf("file://%s names the host %q; write file:///%[1]s for an absolute path, or ./%[1]s for a relative one", afterSlashes, host)
		}
	}
	if rest == "" {
		return "", errors.New("the location has no path after file://")
	}
	if unescaped, err := url.PathUnescape(rest); err == nil {
		return unescaped, nil
	}
	return rest, nil // its percent sign is meant as one
}

// absolutePath resolves a path, also with a ~ that no shell has expanded, as in --to=~/backup.
func absolutePath(path string, options Options) (string, error) {
	if first, rest, _ := strings.Cut(path, "/"); strings.HasPrefix(first, "~") {
		home := options.variable("HOME")
		if first != "~" {
			home = ""
			if owner, err := user.Lookup(first[1:]); err == nil {
				home = owner.HomeDir
			}
		}
		if home == "" {
			return "", fmt.Errorf("%s: the home directory %s is not known; write the path in full", path, first)
		}
		path = filepath.Join(home, rest)
	}
	return filepath.Abs(path)
}
