package location_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
)

// inProcess answers requests for any host without a network. The handler gets them in path style.
type inProcess http.HandlerFunc

func (handler inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if host, found := strings.CutPrefix(r.URL.Host, locationtest.Bucket+"."); found {
		r.URL.Host, r.URL.Path = host, "/"+locationtest.Bucket+r.URL.Path
	}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	answer := httptest.NewRecorder()
	handler(answer, r)
	return answer.Result(), nil
}

func openInProcess(t *testing.T, query string, options location.Options, handler inProcess) location.Location {
	t.Helper()
	l, err := location.Open(t.Context(), "s3://backups/prod?"+query, options.Hasty(long, 0).InProcess(handler))
	check(t, err)
	return l
}

func TestWriteOnceBucket(t *testing.T) {
	t.Parallel()
	lose := true
	l := openBucket(t, &locationtest.Flaky{Server: &locationtest.S3{WriteOnce: true},
		Choose: func(r *http.Request) locationtest.Fault {
			if r.Method != http.MethodPut || !lose {
				return locationtest.NoFault
			}
			lose = false
			return locationtest.LostAnswer
		}})
	put(t, l, "a", "a")
	check(t, l.Put(t.Context(), "empty", nil))
	replaced, deleted := l.Put(t.Context(), "a", []byte("b")), l.Delete(t.Context(), "a")
	if !errors.Is(replaced, location.ErrDenied) || !errors.Is(deleted, location.ErrDenied) {
		t.Errorf("%v; %v", replaced, deleted)
	}
	expectError(t, replaced, "write-once")
}

func TestServerSideEncryption(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ query, method, key, want string }{
		{method: "aes256", want: "AES256 "},
		{query: "sse=AES256", method: "aws:kms", want: "aws:kms "},
		{query: "sse=aws:kms&sse-kms-key-id=arn:aws:kms:r:1:key/K", want: "aws:kms arn:aws:kms:r:1:key/K"},
		{key: "alias/K", want: "aws:kms alias/K"},
	} {
		server := &locationtest.S3{}
		policy := func(w http.ResponseWriter, r *http.Request) {
			const header = "X-Amz-Server-Side-Encryption"
			asked := r.Header.Get(header) + " " + r.Header.Get(header+"-Aws-Kms-Key-Id")
			if isPut := r.Method == http.MethodPut; (isPut && asked != c.want) || (!isPut && asked != " ") {
				locationtest.WriteError(w, http.StatusForbidden, "AccessDenied")
				return
			}
			server.ServeHTTP(w, r)
		}
		options := variables(keys...)
		expectError(t, openInProcess(t, "", options, policy).Put(t.Context(), "a", nil), "--s3-sse AES256")
		options.Encryption, options.KMSKeyID = c.method, c.key
		l := openInProcess(t, c.query, options, policy)
		put(t, l, "a")
		_, err := l.Get(t.Context(), "a")
		check(t, err)
	}
}

func TestAmazonsHosts(t *testing.T) {
	t.Parallel()
	const link = "bucket.vpce-1-a.s3.eu-west-1.vpce.amazonaws.com"
	for _, c := range []struct{ query, dualstack, want string }{
		{query: "region=eu-west-1", want: "s3.eu-west-1.amazonaws.com"},
		{query: "region=eu-west-1", dualstack: "true", want: "s3.dualstack.eu-west-1.amazonaws.com"},
		{query: "region=us-west-2&endpoint=s3.eu-west-1.amazonaws.com", want: "s3.eu-west-1.amazonaws.com"},
		{query: "endpoint=s3.dualstack.eu-west-1.amazonaws.com", want: "s3.dualstack.eu-west-1.amazonaws.com"},
		{query: "endpoint=" + link, want: link},
	} {
		server := &locationtest.S3{}
		options := variables(append([]string{"AWS_USE_DUALSTACK_ENDPOINT", c.dualstack}, keys...)...)
		put(t, openInProcess(t, c.query, options, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Host != c.want {
				t.Errorf("%s asks %s", c.query, r.URL.Host)
			}
			server.ServeHTTP(w, r)
		}), "a")
	}
}

func TestBucketInAnotherRegion(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status       int
		header, body string
	}{
		{http.StatusMovedPermanently, "eu-west-1", "<Code>PermanentRedirect</Code>"},
		{http.StatusMovedPermanently, "", "<Endpoint>backups.s3-eu-west-1.amazonaws.com</Endpoint>"},
		{http.StatusTemporaryRedirect, "eu-west-1", "<Code>TemporaryRedirect</Code>"},
		{http.StatusBadRequest, "", "<Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region>"},
	} {
		for _, query := range []string{"", "region=us-west-2", "region=us-west-2&endpoint=proxy.test"} {
			server, wrong := &locationtest.S3{}, 0
			open := func() location.Location {
				return openInProcess(t, query, variables(keys...), func(w http.ResponseWriter, r *http.Request) {
					hosts := []string{"s3.eu-west-1.amazonaws.com", "proxy.test"}
					if slices.Contains(hosts, r.URL.Host) && strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/") {
						server.ServeHTTP(w, r)
						return
					}
					wrong++
					w.Header().Set("X-Amz-Bucket-Region", c.header)
					w.WriteHeader(c.status)
					fmt.Fprint(w, "<Error>", c.body, "</Error>")
				})
			}
			put(t, open(), "a", "b", "c")
			check(t, open().Delete(t.Context(), "b"))
			expectNames(t, open(), "a c")
			if wrong != 3 {
				t.Errorf("%+v, %q: three locations sent %d requests to the wrong region", c, query, wrong)
			}
		}
	}
}

func TestRedirectsEndAndStayAtTheEndpoint(t *testing.T) {
	t.Parallel()
	requests := 0
	l := openInProcess(t, "endpoint=proxy.test", variables(keys...), func(w http.ResponseWriter, r *http.Request) {
		if requests++; r.URL.Host != "proxy.test" || requests > 12 {
			t.Fatalf("request %d goes to %s", requests, r.URL.Host)
		}
		w.Header().Set("X-Amz-Bucket-Region", fmt.Sprint("region-", requests))
		http.Redirect(w, r, "https://backups.other.test/", http.StatusMovedPermanently)
	})
	expectAllFail(t, l, `redirects to "other.test"`)
}

func TestLifecycleWarnings(t *testing.T) {
	t.Parallel()
	rule := func(status, prefix string) string {
		return "<LifecycleConfiguration><Rule><Status>" + status + "</Status>" +
			"<Filter><Prefix>" + prefix + "</Prefix></Filter>" +
			"<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>" +
			"</Rule></LifecycleConfiguration>"
	}
	for _, c := range []struct{ version, expiration, rules, code, want string }{
		{},
		{version: "null"},
		{version: "1", rules: rule("Enabled", "prod")},
		{version: "1", rules: rule("Disabled", ""), want: "it has none"},
		{version: "1", rules: rule("Enabled", "logs/"), want: "it has none"},
		{version: "1", code: "NoSuchLifecycleConfiguration", want: "it has none"},
		{version: "1", code: "AccessDenied", want: "cannot be read"},
		{expiration: `expiry-date="Fri, 23 Dec 2033 00:00:00 GMT", rule-id="old"`, want: `"old" will delete`},
	} {
		var warnings []string
		server, options := &locationtest.S3{}, variables(keys...)
		options.Warn = func(text string) { warnings = append(warnings, text) }
		put(t, openInProcess(t, "", options, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Amz-Version-Id", c.version)
			w.Header().Set("X-Amz-Expiration", c.expiration)
			switch {
			case !r.URL.Query().Has("lifecycle"):
				server.ServeHTTP(w, r)
			case c.rules != "":
				fmt.Fprint(w, c.rules)
			default:
				locationtest.WriteError(w, http.StatusForbidden, cmp.Or(c.code, "Unexpected"))
			}
		}), "a", "b")
		if len(warnings) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(warnings), c.want) {
			t.Errorf("%+v: %q", c, warnings)
		}
	}
}
