package location

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/kiloraft/kiloraft/network/retry"
)

// timing says how long a bucket waits for its server.
type timing struct {
	stall     time.Duration // a request fails after this long without a byte in either direction
	patience  time.Duration // no further attempt begins this long after the first
	unreached time.Duration // the patience until the server has answered once, so that a mistyped address fails soon
	pause     time.Duration // before the second attempt; it doubles up to pauseFactorMax times this
}

var defaultTiming = timing{stall: 20 * time.Second, patience: 30 * time.Second, unreached: 2 * time.Second, pause: 50 * time.Millisecond}

const (
	pauseFactorMax = 64
	// attemptsMin holds whatever the patience, because one attempt with a large file may outlast it.
	attemptsMin = 3
)

// A bucket is a Location below a prefix of an S3 bucket. It needs the rights to put, get, list and delete objects.
//
// It repeats requests itself. The library would not repeat an answer that is cut, and has no limit for one that stalls.
type bucket struct {
	address     s3Address
	client      atomic.Pointer[regionalClient]
	transport   *s3Transport
	timing      timing
	credentials credentialsSource
	warn        func(text string) // may be nil
	written     atomic.Bool       // a put has succeeded
}

func openS3(text string, options Options) (Location, error) {
	address, err := resolveS3Address(text, options)
	if err != nil {
		return nil, err
	}
	b := &bucket{address: address, timing: defaultTiming, warn: options.Warn}
	if options.timing != nil {
		b.timing = *options.timing
	}
	if b.transport, err = newS3Transport(options, address.bucket, b.timing.stall); err != nil {
		return nil, err
	}
	if b.credentials, err = findCredentials(options); err != nil {
		return nil, err
	}
	if err := b.connect(address.region); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *bucket) String() string { return b.address.url("") }

func (b *bucket) Put(ctx context.Context, name string, content []byte) error {
	if err := checkPut(name, content); err != nil {
		return b.failed("write", name, err)
	}
	// Content-MD5 is the checksum that all servers verify, and buckets with Object Lock require one. The
	// signature covers it, so the content is hashed once, and not again for the signature.
	sum := md5.Sum(content)
	checksum := base64.StdEncoding.EncodeToString(sum[:])
	options := minio.PutObjectOptions{DisableContentSha256: true, ServerSideEncryption: b.address.encryption}
	var info minio.UploadInfo
	err := b.repeat(ctx, func() (err error) {
		body := &lentReader{rest: content}
		defer body.revoke()
		info, err = b.client.Load().PutObject(ctx, b.address.bucket, b.address.prefix+name, body, int64(len(content)),
			checksum, "", options)
		if err == nil && info.ETag == "" {
			return notS3Error{status: http.StatusOK}
		}
		return err
	})
	if err == nil && b.warn != nil && !b.written.Swap(true) {
		b.checkLifecycle(ctx, info)
	}
	if errors.Is(err, ErrDenied) {
		err = b.resolveDeniedPut(ctx, name, content, err)
	}
	return b.failed("write", name, err)
}

// resolveDeniedPut returns nil if the file is there. A write-once bucket denies the repetition of a put whose answer
// was lost, be it in this call of Put or in an earlier one.
func (b *bucket) resolveDeniedPut(ctx context.Context, name string, content []byte, denial error) error {
	switch stored, err := b.Get(ctx, name); {
	case err != nil:
		return fmt.Errorf("%w; %s", denial, b.encryptionAdvice())
	case !bytes.Equal(stored, content):
		return fmt.Errorf("%w; the file exists, and a write-once bucket does not let it be replaced", denial)
	}
	return nil
}

// A lentReader reads bytes until their owner takes them back. Package http may still read the body of a request that has failed.
type lentReader struct {
	mu   sync.Mutex
	rest []byte
}

func (r *lentReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *lentReader) revoke() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rest = nil
}

func (b *bucket) Get(ctx context.Context, name string) ([]byte, error) {
	if err := CheckName(name); err != nil {
		return nil, b.failed("read", name, err)
	}
	var content []byte
	err := b.repeat(ctx, func() error {
		body, info, _, err := b.client.Load().GetObject(ctx, b.address.bucket, b.address.prefix+name,
			minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		content, err = readBody(body, info.Size)
		return err
	})
	if err != nil {
		return nil, b.failed("read", name, err)
	}
	return content, nil
}

// readBody reads an object. Its size is negative if a proxy sends it in chunks.
func readBody(body io.Reader, size int64) ([]byte, error) {
	if size > FileSizeMax {
		return nil, ErrTooLarge
	}
	if size >= 0 {
		content := make([]byte, size)
		_, err := io.ReadFull(body, content)
		return content, err
	}
	content, err := io.ReadAll(io.LimitReader(body, FileSizeMax+1))
	if len(content) > FileSizeMax {
		return nil, ErrTooLarge
	}
	return content, err
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return b.failed("delete", name, err)
	}
	return b.failed("delete", name, b.repeat(ctx, func() error {
		err := b.client.Load().RemoveObject(ctx, b.address.bucket, b.address.prefix+name, minio.RemoveObjectOptions{})
		if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
			return nil // Google's answer for a missing object
		}
		return err
	}))
}

// errUnsorted is the answer to servers whose listings callers would misread, like Amazon's directory buckets.
var errUnsorted = errors.New("the server does not list names in order, which a backup needs; use a general purpose bucket")

func (b *bucket) List(ctx context.Context, prefix string) iter.Seq2[File, error] {
	return b.ListAfter(ctx, prefix, "")
}

func (b *bucket) Folders(ctx context.Context) ([]string, error) {
	return Skipper{b, PageFiles}.Folders(ctx)
}

func (b *bucket) Tail(ctx context.Context, prefix string, border Border) (Tail, error) {
	return Skipper{b, PageFiles}.Tail(ctx, prefix, border)
}

func (b *bucket) ListAfter(ctx context.Context, prefix, after string) iter.Seq2[File, error] {
	return func(yield func(File, error) bool) {
		l := listing{bucket: b, prefix: b.address.prefix + prefix, yield: yield}
		// SeaweedFS lists other keys if it is to start outside the prefix.
		if after != "" && after >= prefix {
			l.last = b.address.prefix + after
			l.done = !strings.HasPrefix(after, prefix)
		}
		for !l.done {
			// An attempt that has made progress counts as a success, so the patience begins anew. A lasting error comes again.
			err := b.repeat(ctx, func() error {
				before := l.last
				if err := l.resume(ctx); l.last == before || err == errUnsorted {
					return err
				}
				return nil
			})
			if err != nil {
				yield(File{}, b.failed("list", prefix, err))
				return
			}
		}
	}
}

// A listing is one call of List.
type listing struct {
	*bucket
	prefix string // in the bucket
	yield  func(File, error) bool
	last   string // the key that was handled last
	done   bool
}

// resume lists the keys after the last one, until the end or an error.
func (l *listing) resume(ctx context.Context) error {
	options := minio.ListObjectsOptions{Prefix: l.prefix, StartAfter: l.last, Recursive: true, FetchOwner: new(false)}
	for object := range l.client.Load().ListObjectsIter(ctx, l.address.bucket, options) {
		if object.Err != nil {
			return object.Err
		}
		name := strings.TrimPrefix(object.Key, l.address.prefix)
		if !strings.HasPrefix(object.Key, l.prefix) || CheckName(name) != nil {
			continue // hidden, or the empty object with which a console marks a folder
		}
		if !isInOrder(l.last, object.Key) {
			return errUnsorted
		}
		l.last = object.Key
		if !l.yield(File{Name: name, Size: object.Size}, nil) {
			l.done = true
			return nil
		}
	}
	// When the context ends, the library ends the listing as if it were complete.
	l.done = ctx.Err() == nil
	return ctx.Err()
}

// isInOrder reports whether a key may follow another: as bytes, or element by element.
func isInOrder(previous, key string) bool {
	return previous < key || slices.Compare(strings.Split(previous, "/"), strings.Split(key, "/")) < 0
}

// repeat calls attempt until it succeeds, fails for good, or the patience is over.
func (b *bucket) repeat(ctx context.Context, attempt func() error) error {
	began, regionChanges := time.Now(), 0
	backoff := retry.Backoff{Min: b.timing.pause, Max: pauseFactorMax * b.timing.pause}
	for attempts := 1; ctx.Err() == nil; attempts++ {
		client := b.client.Load()
		err := attempt()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			break
		}
		if regionChanges < regionChangesMax && b.followRegion(client, err) {
			regionChanges++
			continue
		}
		transient, err := b.explain(err)
		if !transient {
			return err
		}
		patience := b.timing.patience
		if !b.transport.answered.Load() {
			patience = b.timing.unreached
		}
		if elapsed := time.Since(began); attempts >= attemptsMin && elapsed >= patience {
			return fmt.Errorf("%w (%d attempts in %v)", err, attempts, elapsed.Round(time.Second))
		}
		if retry.Sleep(ctx, retry.Jitter(backoff.Pause(attempts-regionChanges-1), rand.Uint64())) != nil {
			return fmt.Errorf("%w, after: %v", ctx.Err(), err)
		}
	}
	return ctx.Err()
}

// failed adds the operation and the file to an error. It returns nil for nil.
func (b *bucket) failed(verb, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", verb, b.address.url(name), err)
}
