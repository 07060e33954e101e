package location

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"

	"github.com/kiloraft/kiloraft/internal/input"
)

const credentialsAdvice = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a file with them in AWS_SHARED_CREDENTIALS_FILE"

// ErrNoCredentials says that neither the options nor the environment lead to credentials. No request is sent without.
var ErrNoCredentials = errors.New("there are no credentials for S3; " + credentialsAdvice)

const instanceRoleTimeout = 5 * time.Second

type credentialsSource struct {
	credentials *credentials.Credentials
	name        string // for errors
}

// findCredentials takes the first of: the instance role or the file of the options, the variables, the file that a
// variable names, ~/.aws/credentials. It sends no request.
func findCredentials(options Options) (credentialsSource, error) {
	id, secret := options.variable("AWS_ACCESS_KEY_ID"), options.variable("AWS_SECRET_ACCESS_KEY")
	switch {
	case options.InstanceRole && options.CredentialsFile != "":
		return credentialsSource{}, errors.New("credentials for S3 come from a file or from the instance role; name only one")
	case options.InstanceRole:
		return credentialsSource{credentials: credentials.New(newInstanceRole(options)), name: "the instance role"}, nil
	case options.CredentialsFile != "":
		return openCredentialsFile(options.CredentialsFile, options)
	case id != "" && secret != "":
		static := credentials.NewStaticV4(id, secret, options.variable("AWS_SESSION_TOKEN"))
		return credentialsSource{credentials: static, name: "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"}, nil
	case id != "":
		return credentialsSource{}, errors.New("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not; set both")
	case secret != "":
		return credentialsSource{}, errors.New("AWS_SECRET_ACCESS_KEY is set, but AWS_ACCESS_KEY_ID is not; set both")
	}
	if file := options.variable("AWS_SHARED_CREDENTIALS_FILE"); file != "" {
		return openCredentialsFile(file, options)
	}
	if home := options.variable("HOME"); home != "" {
		file := filepath.Join(home, ".aws", "credentials")
		if _, err := os.Stat(file); err == nil {
			return openCredentialsFile(file, options)
		}
	}
	return credentialsSource{}, ErrNoCredentials
}

// A credentialsFile provides the keys of a profile, and reads them again when the file changes, so that a backup outlives
// their rotation. The library's provider is not used, because it runs programs and calls servers that the file names.
// The library serializes all calls.
type credentialsFile struct {
	path, profile string
	value         credentials.Value
	read          os.FileInfo // the file that value is from
}

func openCredentialsFile(path string, options Options) (credentialsSource, error) {
	path, err := absolutePath(path, options)
	if err != nil {
		return credentialsSource{}, err
	}
	f := &credentialsFile{path: path, profile: options.variable("AWS_PROFILE")}
	if err := f.load(); err != nil {
		return credentialsSource{}, fmt.Errorf("the credentials for S3 in %s: %w", path, err)
	}
	return credentialsSource{credentials: credentials.New(f), name: path}, nil
}

func (f *credentialsFile) load() error {
	file, err := os.Open(f.path)
	if err != nil {
		return errors.Unwrap(err) // without the path
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	content, err := input.ReadAll(file)
	if err != nil {
		return err
	}
	value, err := parseCredentials(content, f.profile)
	if err == nil {
		f.value, f.read = value, info
	}
	return err
}

func (f *credentialsFile) IsExpired() bool {
	info, err := os.Stat(f.path)
	// A pipe, as from the shell's <(...), can be read only once.
	return err == nil && info.Mode().IsRegular() &&
		(!os.SameFile(info, f.read) || !info.ModTime().Equal(f.read.ModTime()) || info.Size() != f.read.Size())
}

func (f *credentialsFile) Retrieve() (credentials.Value, error) {
	if f.IsExpired() {
		_ = f.load() // a file that is half written leaves the old keys in use
	}
	return f.value, nil
}

func (f *credentialsFile) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return f.Retrieve()
}

// parseCredentials reads a profile in the format of ~/.aws/credentials. Without a named profile it reads [default], or else
// the lines before any section, which may be a file of variables. No error quotes the content.
func parseCredentials(content []byte, profile string) (credentials.Value, error) {
	text := input.Decode(content) // keys are ASCII, so a comment need not be UTF-8
	if err := input.CheckFirstLine(text); err != nil {
		return credentials.Value{}, fmt.Errorf("the file %w", err)
	}
	file, err := ini.LoadSources(ini.LoadOptions{InsensitiveKeys: true, SkipUnrecognizableLines: true, SpaceBeforeInlineComment: true}, text)
	if err != nil {
		return credentials.Value{}, errors.New("the file does not have the format of ~/.aws/credentials")
	}
	name := cmp.Or(profile, "default")
	candidates := []string{name, "profile " + name}
	if name == "default" {
		candidates = append(candidates, ini.DefaultSection)
	}
	for _, candidate := range candidates {
		keys := file.Section(candidate).KeysHash()
		get := func(key string) string { return input.Clean(cmp.Or(keys[key], keys["export "+key])) }
		value := credentials.Value{
			AccessKeyID:     get("aws_access_key_id"),
			SecretAccessKey: get("aws_secret_access_key"),
			SessionToken:    get("aws_session_token"),
			SignerType:      credentials.SignatureV4,
		}
		if value.AccessKeyID != "" && value.SecretAccessKey != "" {
			return value, nil
		}
	}
	return credentials.Value{}, fmt.Errorf("the file has no section [%s] with aws_access_key_id and aws_secret_access_key; AWS_PROFILE chooses the section", name)
}

// An instanceRole provides the credentials of an EC2 instance, an ECS task or a pod of EKS.
type instanceRole struct{ credentials.IAM }

func newInstanceRole(options Options) *instanceRole {
	role := &instanceRole{}
	role.Client = &http.Client{Timeout: instanceRoleTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		// A metadata address is local and has no TLS. Only the token service lies beyond a proxy.
		Proxy: func(request *http.Request) (*url.URL, error) {
			if request.URL.Scheme == "http" {
				return nil, nil
			}
			return http.ProxyFromEnvironment(request)
		},
	}}
	// The library would take this endpoint for the services of a container, too.
	if options.variable("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI") == "" {
		role.Endpoint = strings.TrimSuffix(options.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	return role
}

func (r *instanceRole) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	value, err := r.IAM.RetrieveWithCredContext(cc)
	if err == nil && (value.AccessKeyID == "" || value.SecretAccessKey == "") {
		err = errors.New("the response contains no keys")
	}
	if err != nil {
		// The cause is not wrapped, or it would be explained as a failure of the bucket's server.
		return credentials.Value{}, fmt.Errorf("cannot get credentials from the instance role: %v", err)
	}
	return value, nil
}
