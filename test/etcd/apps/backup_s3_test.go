package apps

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/kiloraft/kiloraft/backup/location"
	"github.com/kiloraft/kiloraft/backup/location/locationtest"
)

const (
	weedAddress = "127.0.0.1:8333"
	// readerKey may read and list, but not write.
	readerKey = "reader"
	// lockedBucket has versions and Object Lock.
	lockedBucket = "locked"
	// pageKeys is the most that S3 lists in one answer.
	pageKeys = 1000
)

// proxyFaults are those that the proxy injects at random. A stalled answer costs 20 s, so only tests of package location have one.
var proxyFaults = []locationtest.Fault{
	locationtest.SlowDown, locationtest.BadGateway, locationtest.Reset, locationtest.LostAnswer, locationtest.CutAnswer,
	locationtest.SlowAnswer, locationtest.FlippedUpload,
}

// s3Server is SeaweedFS with two buckets, and a proxy with faults in front of it.
type s3Server struct {
	direct, proxied string // endpoints
	proxy           *locationtest.Flaky
	admin           *minio.Client
}

func startS3(s shell) s3Server {
	s.Helper()
	s.write("s3.json", fmt.Sprintf(`{"identities": [
		{"name": "backup", "credentials": [{"accessKey": %q, "secretKey": %[3]q}], "actions": ["Admin", "Read", "List", "Write"]},
		{"name": "reader", "credentials": [{"accessKey": %[2]q, "secretKey": %[3]q}], "actions": ["Read", "List"]}]}`,
		locationtest.AccessKey, readerKey, locationtest.SecretKey))
	s.start("weed.log", `mkdir data; exec weed server -ip 127.0.0.1 -dir data -master.telemetry=false -master.peers none \
		-master.volumeSizeLimitMB 64 -volume.max 20 -filer.localSocket $PWD/filer.sock \
		-s3 -s3.config s3.json -s3.localSocket $PWD/s3.sock -s3.port.iceberg 0`)
	admin, err := minio.New(weedAddress, &minio.Options{Creds: credentials.NewStaticV4(locationtest.AccessKey, locationtest.SecretKey, ""), MaxRetries: 1})
	check(s.T, err)
	s.await("the bucket", func() error { return admin.MakeBucket(s.ctx(), locationtest.Bucket, minio.MakeBucketOptions{}) })
	check(s.T, admin.MakeBucket(s.ctx(), lockedBucket, minio.MakeBucketOptions{ObjectLocking: true}))
	check(s.T, admin.SetObjectLockConfig(s.ctx(), lockedBucket, new(minio.Compliance), new(uint(1)), new(minio.Days)))

	// The proxy keeps the header Host, which the signature covers.
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: weedAddress})
	forward.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	random, injected := rand.New(rand.NewPCG(1, 1)), 0
	flaky := &locationtest.Flaky{Server: forward, Choose: func(*http.Request) locationtest.Fault {
		if random.IntN(6) > 0 {
			return locationtest.NoFault
		}
		injected++
		return proxyFaults[injected%len(proxyFaults)]
	}}
	proxy := httptest.NewServer(flaky)
	s.Cleanup(proxy.Close)
	return s3Server{direct: "http://" + weedAddress, proxied: proxy.URL, proxy: flaky, admin: admin}
}

func openS3(t *testing.T, endpoint, path, accessKey, secretKey string) location.Location {
	t.Helper()
	variables := map[string]string{"AWS_ACCESS_KEY_ID": accessKey, "AWS_SECRET_ACCESS_KEY": secretKey}
	l, err := location.Open(t.Context(), "s3://"+path, location.Options{Endpoint: endpoint, Getenv: func(name string) string { return variables[name] }})
	check(t, err)
	return l
}

// openPrefix returns a location whose prefix is the name of the test.
func openPrefix(t *testing.T, endpoint string) location.Location {
	t.Helper()
	return openS3(t, endpoint, locationtest.Bucket+"/"+t.Name(), locationtest.AccessKey, locationtest.SecretKey)
}

func TestBackupToS3(t *testing.T) {
	reportVersion(t, "weed version")
	server := startS3(newShell(t))
	// SeaweedFS creates no volumes in its first 15 s. The empty files of this test need none.
	t.Run("pages", server.testPages)
	t.Run("conformance", func(t *testing.T) {
		locationtest.Conform(t, func(t *testing.T) location.Location { return openPrefix(t, server.proxied) })
	})
	t.Run("refusals", server.testRefusals)
	t.Run("locked", server.testLocked)
	t.Run("commands", server.testCommands)
	for _, fault := range proxyFaults {
		t.Logf("%s: %d times", fault, server.proxy.Injected(fault))
	}
}

// testPages lists more than one page, whose second is cut once.
func (server s3Server) testPages(t *testing.T) {
	const files = pageKeys + 100
	name := func(i int) string { return fmt.Sprintf("chain-%d/events/%04d", i/400, i) }
	direct := openPrefix(t, server.direct)
	var group errgroup.Group
	group.SetLimit(8)
	for i := range files {
		group.Go(func() error { return direct.Put(t.Context(), name(i), nil) })
	}
	check(t, group.Wait())

	cutting := &locationtest.Flaky{Server: server.proxy.Server, Choose: func(r *http.Request) locationtest.Fault {
		if r.URL.Query().Has("continuation-token") {
			return locationtest.CutAnswer
		}
		return locationtest.NoFault
	}}
	proxy := httptest.NewServer(cutting)
	defer proxy.Close()
	for _, l := range []location.Location{direct, openPrefix(t, proxy.URL)} {
		listed := 0
		for file, err := range l.List(t.Context(), "") {
			if check(t, err); file.Name != name(listed) {
				t.Fatalf("%s lists %s in place of %s", l, file.Name, name(listed))
			}
			listed++
		}
		if listed != files {
			t.Fatalf("%s lists %d of %d files", l, listed, files)
		}
	}
	if cutting.Injected(locationtest.CutAnswer) == 0 {
		t.Fatal("the listing had one page")
	}
}

func (server s3Server) testRefusals(t *testing.T) {
	const bucket, key, secret = locationtest.Bucket, locationtest.AccessKey, locationtest.SecretKey
	for _, c := range []struct{ bucket, key, secret, phrase string }{
		{bucket, key, "wrong", "check the credentials"},
		{bucket, "unknown", secret, "check the credentials"},
		{bucket, readerKey, secret, "lack that permission"},
		{"missing", key, secret, "the bucket missing does not exist"},
	} {
		err := openS3(t, server.direct, c.bucket, c.key, c.secret).Put(t.Context(), "file", []byte("content"))
		if err == nil || !strings.Contains(err.Error(), c.phrase) {
			t.Errorf("%+v: %v", c, err)
		}
	}

	// The server must refuse an upload that is damaged on its way.
	flips := 0
	proxy := httptest.NewServer(&locationtest.Flaky{Server: server.proxy.Server, Choose: func(r *http.Request) locationtest.Fault {
		if r.Method != http.MethodPut || flips > 0 {
			return locationtest.NoFault
		}
		flips++
		return locationtest.FlippedUpload
	}})
	defer proxy.Close()
	l := openPrefix(t, proxy.URL)
	putErr := l.Put(t.Context(), "file", []byte("content"))
	if content, err := l.Get(t.Context(), "file"); errors.Join(putErr, err) != nil || string(content) != "content" {
		t.Errorf("the file has %q: %v", content, errors.Join(putErr, err))
	}
}

// testLocked writes to a bucket with Object Lock, and asks for server-side encryption.
func (server s3Server) testLocked(t *testing.T) {
	var warnings []string
	variables := map[string]string{"AWS_ACCESS_KEY_ID": locationtest.AccessKey, "AWS_SECRET_ACCESS_KEY": locationtest.SecretKey}
	l, err := location.Open(t.Context(), "s3://"+lockedBucket+"?sse=AES256", location.Options{
		Endpoint: server.direct,
		Getenv:   func(name string) string { return variables[name] },
		Warn:     func(text string) { warnings = append(warnings, text) },
	})
	check(t, err)
	for range 2 {
		check(t, l.Put(t.Context(), "file", []byte("content")))
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], "keeps versions") {
		t.Errorf("the warnings are %q", warnings)
	}
	if content, err := l.Get(t.Context(), "file"); err != nil || string(content) != "content" {
		t.Errorf("the file has %q: %v", content, err)
	}
	info, err := server.admin.StatObject(t.Context(), lockedBucket, "file", minio.StatObjectOptions{})
	if err != nil || info.Metadata.Get("X-Amz-Server-Side-Encryption") != "AES256" {
		t.Errorf("the file has the headers %v: %v", info.Metadata, err)
	}
	check(t, l.Delete(t.Context(), "file"))
	if _, err := l.Get(t.Context(), "file"); !errors.Is(err, location.ErrNotFound) {
		t.Errorf("after its delete: %v", err)
	}
}

// testCommands backs up to the locked bucket through the proxy while keys change, and restores into new stores.
func (server s3Server) testCommands(t *testing.T) {
	c := startInsecure(t)
	c.write("credentials", fmt.Sprintf("[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", locationtest.AccessKey, locationtest.SecretKey))
	c.run("openssl rand -hex 32 >backup.key; chmod 600 backup.key")
	repository := fmt.Sprintf("s3://%s/commands --s3-endpoint %s --s3-credentials-file credentials --key-file backup.key --s3-sse AES256",
		lockedBucket, server.proxied)

	copied := c.writeKeys(0, 100)
	backup := c.start("backup.log", onInsecureNodes+"backup run --to "+repository)
	c.awaitRestorable(repository, copied)
	c.must(c.app().Delete(c.ctx(), "key/01", clientv3.WithPrefix()))
	c.awaitRestorable(repository, c.writeKeys(80, 120))
	c.kill(backup.ID())
	c.destroyAndRestore(repository)
}
