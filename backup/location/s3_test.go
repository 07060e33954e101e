package location_test

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
	"github.com/kiloraft/kiloraft/test/kit/porttest"
)

const long = time.Minute

func serve(t *testing.T, handler http.Handler) (endpoint string) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func openAt(t *testing.T, endpoint string, options location.Options) location.Location {
	t.Helper()
	options.Endpoint = endpoint
	l, err := location.Open(t.Context(), "s3://"+locationtest.Bucket+"/prod", options)
	check(t, err)
	return l
}

// openBucket returns a location that makes three attempts.
func openBucket(t *testing.T, handler http.Handler) location.Location {
	t.Helper()
	return openAt(t, serve(t, handler), variables(keys...).Hasty(long, 0))
}

func TestS3OutlastsFaults(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	for _, fault := range []locationtest.Fault{
		locationtest.SlowDown, locationtest.BadGateway, locationtest.Reset, locationtest.LostAnswer, locationtest.CutAnswer,
		locationtest.StalledAnswer, locationtest.SlowAnswer, locationtest.FlippedUpload,
	} {
		t.Run(string(fault), func(t *testing.T) {
			t.Parallel()
			// Every request meets the fault at its first attempt.
			seen := map[string]bool{}
			flaky := &locationtest.Flaky{Server: &locationtest.S3{}, Choose: func(r *http.Request) locationtest.Fault {
				request := r.Method + r.URL.String()
				if seen[request] {
					return locationtest.NoFault
				}
				seen[request] = true
				return fault
			}}
			endpoint, content := serve(t, flaky), bytes.Repeat([]byte("content"), 1000)
			plain := openBucket(t, flaky.Server)
			put(t, plain, "a", "b", "c", "d")

			l := openAt(t, endpoint, variables(keys...).Hasty(150*time.Millisecond, long))
			check(t, l.Put(t.Context(), "e", content))
			if got, err := l.Get(t.Context(), "e"); err != nil || !bytes.Equal(got, content) {
				t.Fatalf("read %d other bytes, %v", len(got), err)
			}
			check(t, l.Delete(t.Context(), "a"))
			expectNames(t, l, "b c d e")
		})
	}
}

func TestS3NamesTheCause(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status       int
		code, phrase string
		attempts     int32
	}{
		{http.StatusForbidden, "SignatureDoesNotMatch", "check the credentials from AWS_ACCESS_KEY_ID", 1},
		{http.StatusForbidden, "AccessDenied", "lack that permission", 1},
		{http.StatusForbidden, "RequestTimeTooSkewed", "clock", 1},
		{http.StatusNotFound, "NoSuchBucket", "the bucket backups does not exist", 1},
		{http.StatusInsufficientStorage, "Full", "the bucket is full", 1},
		{http.StatusServiceUnavailable, "Two\nLines", "(3 attempts in ", 3},
		{http.StatusBadRequest, "ThrottlingException", "(3 attempts in ", 3},
		{http.StatusBadRequest, "RequestLimitExceeded", "(3 attempts in ", 3},
		{http.StatusForbidden, "RequestThrottled", "(3 attempts in ", 3},
		{http.StatusBadRequest, "RequestError", "(3 attempts in ", 3},
		{http.StatusBadRequest, "InternalError", "(3 attempts in ", 3},
		{http.StatusBadRequest, "SlowDownRead", "(3 attempts in ", 3},
		{http.StatusBadRequest, "SlowDownWrite", "(3 attempts in ", 3},
		{http.StatusBadRequest, "ExpiredToken", "check the credentials", 3},
		{http.StatusBadRequest, "ExpiredTokenException", "check the credentials", 3},
		{499, "Closed", "(3 attempts in ", 3},
	} {
		t.Run(c.code, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int32
			endpoint := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				requests.Add(1)
				w.Header().Set("X-Amz-Bucket-Region", "elsewhere")
				locationtest.WriteError(w, c.status, c.code)
			}))
			expectAllFail(t, openAt(t, endpoint, variables(append([]string{"AWS_REGION", "here"}, keys...)...).Hasty(long, 0)), c.phrase)
			if got := requests.Load(); got != 4*c.attempts && (c.code != "AccessDenied" || got != 5) { // a denied put reads
				t.Errorf("four operations sent %d requests, want %d each", got, c.attempts)
			}
		})
	}
}

func TestOtherServersAreNoEmptyBucket(t *testing.T) {
	t.Parallel()
	console := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html><body>Log in</body></html>") }
	for _, handler := range []http.HandlerFunc{http.NotFound, console} {
		options := variables(append([]string{"AWS_REGION", "here"}, keys...)...)
		expectAllFail(t, openAt(t, serve(t, handler), options), "not an S3 response")
	}
}

func TestSilentAndAbsentServers(t *testing.T) {
	t.Parallel()
	silent := serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	for endpoint, phrase := range map[string]string{silent: "not responded for 20ms",
		"http://" + porttest.Reserve(t): "connection refused"} {
		stall := long
		if endpoint == silent {
			stall = 20 * time.Millisecond
		}
		// The patience is long only for a server that has answered.
		_, err := openAt(t, endpoint, variables(keys...).Hasty(stall, time.Hour)).Get(t.Context(), "file")
		expectError(t, err, phrase)
		expectError(t, err, endpoint)
	}
}

func TestCancelledListingIsNotComplete(t *testing.T) {
	t.Parallel()
	l := openBucket(t, &locationtest.S3{})
	put(t, l, "a", "b", "c", "d")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var last error
	for _, err := range l.List(ctx, "") {
		cancel()
		last = err
	}
	if !errors.Is(last, context.Canceled) {
		t.Fatalf("the listing ended after its first page with %v", last)
	}
}

// listOnly answers a listing with these keys, and one that resumes with none.
func listOnly(keys ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if query := r.URL.Query(); query.Has("location") || query.Has("start-after") {
			fmt.Fprint(w, "<Nothing/>")
			return
		}
		fmt.Fprint(w, "<ListBucketResult><Contents><Key>", strings.Join(keys, "</Key></Contents><Contents><Key>"), "</Key></Contents></ListBucketResult>")
	}
}

func TestS3Listings(t *testing.T) {
	t.Parallel()
	expectNames(t, openBucket(t, listOnly("prod/", "prod/.DS_Store", "prod/a/", "prod/a/b", "production")), "a/b")
	expectNames(t, openBucket(t, listOnly("prod/a/b", "prod/a-b")), "a/b a-b")
	careless := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult><Contents><Key>prod/c</Key></Contents></ListBucketResult>")
	})
	for file, err := range openBucket(t, careless).ListAfter(t.Context(), "a/", "b") {
		t.Errorf("beyond the prefix: %v, %v", file, err)
	}
	// SeaweedFS lists other keys if it is to start after one that is outside the prefix.
	misled := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key := "prod/b/1"
		if r.URL.Query().Get("start-after") != "" {
			key = "prod/other"
		}
		fmt.Fprintf(w, "<ListBucketResult><Contents><Key>%s</Key></Contents></ListBucketResult>", key)
	})
	var listed []string
	for file, err := range openBucket(t, misled).ListAfter(t.Context(), "b/", "a") {
		listed = append(listed, fmt.Sprint(file.Name, " ", err))
	}
	if len(listed) != 1 || listed[0] != "b/1 <nil>" {
		t.Errorf("from before the prefix: %q", listed)
	}
	for file, err := range openBucket(t, careless).ListAfter(t.Context(), "a/", "a/1") {
		t.Errorf("outside the prefix: %v, %v", file, err)
	}
	_, err := names(t, openBucket(t, listOnly("prod/b", "prod/a")))
	expectError(t, err, "in order")
}

func TestHugeObjectIsNotRead(t *testing.T) {
	t.Parallel()
	l := openBucket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("location") {
			fmt.Fprint(w, "<LocationConstraint/>")
			return
		}
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Length", fmt.Sprint(location.FileSizeMax+1))
	}))
	if _, err := l.Get(t.Context(), "file"); !errors.Is(err, location.ErrTooLarge) {
		t.Fatal(err)
	}
}

func TestPrivateAuthority(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(&locationtest.S3{})
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	file := filepath.Join(t.TempDir(), "ca.crt")
	check(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))

	options := variables(keys...)
	expectError(t, openAt(t, server.URL, options).Put(t.Context(), "file", nil), "AWS_CA_BUNDLE")
	plain := strings.TrimPrefix(serve(t, &locationtest.S3{}), "http://")
	expectError(t, openAt(t, plain, options).Put(t.Context(), "file", nil), "begin the endpoint with http://")

	put(t, openAt(t, server.URL, variables(append([]string{"AWS_CA_BUNDLE", file}, keys...)...)), "file")
	options.CAFile = file
	expectNames(t, openAt(t, server.URL, options), "file")
}
