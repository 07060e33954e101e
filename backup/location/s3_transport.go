package location

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kiloraft/kiloraft/network/certs"
)

const (
	idleConnectionsMax = 16
	// errorBytesMax bounds what is read of the answer 404, and of a redirect.
	errorBytesMax = 64 << 10
)

// An s3Transport sends the requests of a bucket. It ends those that stall, and refuses the answers of other servers that the
// library would take for a missing object or an empty bucket.
type s3Transport struct {
	http     http.RoundTripper
	bucket   string
	answered atomic.Bool // some request has had an answer
}

func newS3Transport(options Options, bucket string, stall time.Duration) (*s3Transport, error) {
	dialer := net.Dialer{Timeout: stall}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment,
		// With its own dialer the transport speaks HTTP/1.1, so a connection that stalls is one request that stalls.
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return impatientConn{Conn: conn, stall: stall}, nil
		},
		MaxIdleConnsPerHost: idleConnectionsMax,
		IdleConnTimeout:     stall / 2,
		DisableCompression:  true,
	}
	if file := cmp.Or(options.CAFile, options.variable("AWS_CA_BUNDLE")); file != "" {
		path, err := absolutePath(file, options)
		if err == nil {
			transport.TLSClientConfig, err = certs.ForeignClientConfig(path, "", "")
		}
		if err != nil {
			return nil, fmt.Errorf("the CA for S3: %w", err)
		}
	}
	return &s3Transport{http: cmp.Or[http.RoundTripper](options.transport, transport), bucket: bucket}, nil
}

func (t *s3Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.http.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	t.answered.Store(true)
	switch response.StatusCode {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		err = readRedirect(response, t.bucket)
	default:
		err = checkIsS3(response)
	}
	if err != nil {
		_ = response.Body.Close()
		return nil, err
	}
	return response, nil
}

// checkIsS3 returns an error for a web page, and for a 404 without any mark of S3.
func checkIsS3(response *http.Response) error {
	if response.Header.Get("X-Amz-Request-Id") != "" {
		return nil
	}
	switch response.StatusCode {
	case http.StatusOK:
		if strings.HasPrefix(response.Header.Get("Content-Type"), "text/html") {
			return notS3Error{status: response.StatusCode}
		}
	case http.StatusNotFound:
		body, err := io.ReadAll(io.LimitReader(response.Body, errorBytesMax))
		if err != nil {
			return err
		}
		if !bytes.Contains(body, []byte("<Code>")) {
			return notS3Error{status: response.StatusCode}
		}
		_ = response.Body.Close()
		response.Body = io.NopCloser(bytes.NewReader(body))
	}
	return nil
}

// An impatientConn fails when no byte has moved for a while. Each call moves the deadline of both directions, because the
// read of an answer waits during the whole upload.
type impatientConn struct {
	net.Conn
	stall time.Duration
}

func (c impatientConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall)) // fails only on a closed connection, as the read then does
	return c.Conn.Read(p)
}

func (c impatientConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall))
	return c.Conn.Write(p)
}
