package location_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
)

var credentialPattern = regexp.MustCompile(`Credential=([^/]*)/`)

// serveCaller starts a server whose every object holds the access key and the session token of its reader.
func serveCaller(t *testing.T) (endpoint string) {
	return serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("location") {
			fmt.Fprint(w, "<LocationConstraint/>")
			return
		}
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		if match := credentialPattern.FindStringSubmatch(r.Header.Get("Authorization")); match != nil {
			fmt.Fprint(w, strings.TrimSpace(match[1]+" "+r.Header.Get("X-Amz-Security-Token")))
		}
	}))
}

func expectCaller(t *testing.T, l location.Location, want string) {
	t.Helper()
	if got, err := l.Get(t.Context(), "caller"); err != nil || string(got) != want {
		t.Errorf("the caller is %q, %v; want %q", got, err, want)
	}
}

func writeFile(t *testing.T, path, content string) string {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func profile(name, id string) string {
	return fmt.Sprintf("[%s]\naws_access_key_id = %s\naws_secret_access_key = %s\n", name, id, locationtest.SecretKey)
}

func TestCredentialsPrecedence(t *testing.T) {
	t.Parallel()
	endpoint, home := serveCaller(t), t.TempDir()
	writeFile(t, home+"/.aws/credentials", profile("default", "home"))
	writeFile(t, home+"/option", profile("default", "option")+profile("backup", "profile"))
	set := []string{"HOME", home}
	expectCaller(t, openAt(t, endpoint, variables(set...)), "home")
	set = append(set, "AWS_SHARED_CREDENTIALS_FILE", writeFile(t, home+"/shared", profile("default", "shared")))
	expectCaller(t, openAt(t, endpoint, variables(set...)), "shared")
	set = append(set, "AWS_ACCESS_KEY_ID", "\"variable\"\r", "AWS_SECRET_ACCESS_KEY", "secret", "AWS_SESSION_TOKEN", "token\n")
	expectCaller(t, openAt(t, endpoint, variables(set...)), "variable token")
	for name, want := range map[string]string{"": "option", "backup": "profile"} {
		options := variables(append(set, "AWS_PROFILE", name)...)
		options.CredentialsFile = "~/option"
		expectCaller(t, openAt(t, endpoint, options), want)
	}
}

func TestCredentialsFilesAsSaved(t *testing.T) {
	t.Parallel()
	endpoint := serveCaller(t)
	plain := profile("default", "id") + "aws_session_token = to+k/en==\n"
	for name, content := range map[string]string{
		"plain":     plain,
		"notepad":   "\ufeff" + strings.ReplaceAll(plain, "\n", "\r\n"),
		"utf-16":    "\xff\xfe" + strings.Join(strings.Split(plain, ""), "\x00") + "\x00",
		"latin-1":   "# J\xfcrgen\n" + plain,
		"config":    "# ours\n" + strings.Replace(plain, "[default]", "[profile default]\nregion = r", 1),
		"variables": "export AWS_ACCESS_KEY_ID='id'\nAWS_SECRET_ACCESS_KEY=\"secret\"\nAWS_SESSION_TOKEN=to+k/en== # until May",
	} {
		options := variables()
		options.CredentialsFile = writeFile(t, filepath.Join(t.TempDir(), name), content)
		expectCaller(t, openAt(t, endpoint, options), "id to+k/en==")
	}
}

func TestRotatedCredentials(t *testing.T) {
	t.Parallel()
	options := variables()
	options.CredentialsFile = writeFile(t, t.TempDir()+"/credentials", profile("default", "first"))
	l := openAt(t, serveCaller(t), options)
	expectCaller(t, l, "first")
	writeFile(t, options.CredentialsFile, "[defau")
	expectCaller(t, l, "first")
	writeFile(t, options.CredentialsFile, profile("default", "second"))
	expectCaller(t, l, "second")
}

func TestRefusedCredentials(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const file = "AWS_SHARED_CREDENTIALS_FILE"
	for phrase, set := range map[string][]string{
		"there are no credentials":       {"HOME", dir},
		"AWS_SECRET_ACCESS_KEY is not":   keys[:2],
		"AWS_ACCESS_KEY_ID is not":       keys[2:],
		"missing: no such file":          {file, dir + "/missing"},
		"no section [default]":           {file, writeFile(t, dir+"/process", "[default]\ncredential_process = false now\n"+locationtest.SecretKey)},
		"no section [other]":             {file, writeFile(t, dir+"/profiles", profile("default", "id")), "AWS_PROFILE", "other"},
		"CR alone; save it as UTF-8":     {file, writeFile(t, dir+"/mac", "[default]\raws_access_key_id = id\r")},
		"does not have the format of ~/": {file, writeFile(t, dir+"/broken", "["+locationtest.SecretKey)},
	} {
		_, err := location.Open(t.Context(), "s3://bucket?endpoint=127.0.0.1", variables(set...))
		expectError(t, err, phrase)
	}
}

func TestInstanceRoleOnlyOnRequest(t *testing.T) {
	// The library reads these from the process, and they would lead it to other hosts than the test's.
	for _, name := range []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"} {
		t.Setenv(name, "")
	}
	var requests atomic.Int32
	var keyless atomic.Bool
	metadata := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		switch {
		case !strings.HasSuffix(r.URL.Path, "/backup-role"):
			fmt.Fprint(w, "backup-role") // also serves as the token of the session
		case keyless.Load():
			fmt.Fprint(w, `{"Code":"Success"}`)
		default:
			fmt.Fprint(w, `{"Code":"Success","AccessKeyId":"role","SecretAccessKey":"secret","Token":"token","Expiration":"2100-01-01T00:00:00Z"}`)
		}
	}))
	options := variables("AWS_EC2_METADATA_SERVICE_ENDPOINT", metadata+"/").Hasty(long, 0)
	options.Endpoint = serveCaller(t)
	if _, err := location.Open(t.Context(), "s3://bucket", options); !errors.Is(err, location.ErrNoCredentials) || requests.Load() != 0 {
		t.Fatalf("without the option: %v, after %d requests for metadata", err, requests.Load())
	}

	options.InstanceRole = true
	expectCaller(t, openAt(t, options.Endpoint, options), "role token")
	keyless.Store(true)
	_, err := openAt(t, options.Endpoint, options).Get(t.Context(), "caller")
	expectError(t, err, "cannot get credentials from the instance role")
}
