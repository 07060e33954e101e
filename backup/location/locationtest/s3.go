package locationtest

import (
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// The only bucket of an S3, and the keys that it takes.
const (
	Bucket    = "backups"
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

// pageKeys is small, so that most listings have several pages.
const pageKeys = 3

// S3 is a handler with as much of S3's API as a location uses, in path style. It checks the access key and Content-MD5, but
// no signature. Its zero value has an empty Bucket.
type S3 struct {
	// WriteOnce denies puts without a checksum, and puts and deletes of a file that exists.
	WriteOnce bool
	objects   store
}

func (s *S3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	bucket, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	_, exists := s.objects.get(key)
	switch {
	case !strings.Contains(r.Header.Get("Authorization"), "Credential="+AccessKey+"/"):
		WriteError(w, http.StatusForbidden, "InvalidAccessKeyId")
	case bucket != Bucket:
		WriteError(w, http.StatusNotFound, "NoSuchBucket")
	case r.URL.Query().Has("location"):
		fmt.Fprint(w, xml.Header, "<LocationConstraint/>")
	case key == "":
		s.list(w, r.URL.Query())
	case s.WriteOnce && r.Method != http.MethodGet && exists:
		WriteError(w, http.StatusForbidden, "RetentionPolicyNotMet")
	case s.WriteOnce && r.Method == http.MethodPut && r.Header.Get("Content-Md5") == "":
		WriteError(w, http.StatusBadRequest, "InvalidRequest")
	case r.Method == http.MethodPut:
		s.put(w, r, key)
	case r.Method == http.MethodDelete:
		s.objects.remove(key)
		w.WriteHeader(http.StatusNoContent)
	default:
		s.get(w, key)
	}
}

// WriteError answers with an error of S3.
func WriteError(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, http.StatusText(status))
}

func (s *S3) put(w http.ResponseWriter, r *http.Request, key string) {
	content, err := io.ReadAll(r.Body)
	if err != nil {
		WriteError(w, http.StatusBadRequest, "IncompleteBody")
		return
	}
	sum := md5.Sum(content)
	if want := r.Header.Get("Content-Md5"); want != "" && want != base64.StdEncoding.EncodeToString(sum[:]) {
		WriteError(w, http.StatusBadRequest, "BadDigest")
		return
	}
	s.objects.set(key, content)
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sum))
}

func (s *S3) get(w http.ResponseWriter, key string) {
	content, found := s.objects.get(key)
	if !found {
		WriteError(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.Itoa(len(content)))
	w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	_, _ = w.Write(content)
}

func (s *S3) list(w http.ResponseWriter, query url.Values) {
	type object struct {
		Key  string
		Size int64
	}
	page := struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		EncodingType          string
		Contents              []object
		IsTruncated           bool
		NextContinuationToken string
	}{EncodingType: "url"}
	after := cmp.Or(query.Get("continuation-token"), query.Get("start-after"))
	for _, file := range s.objects.list(query.Get("prefix")) {
		if file.Name <= after {
			continue
		}
		if len(page.Contents) == pageKeys {
			page.IsTruncated, page.NextContinuationToken = true, after
			break
		}
		page.Contents, after = append(page.Contents, object{Key: url.QueryEscape(file.Name), Size: file.Size}), file.Name
	}
	w.Header().Set("Content-Type", "application/xml")
	_ = xml.NewEncoder(w).Encode(page)
}
