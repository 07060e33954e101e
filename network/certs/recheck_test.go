package certs

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kiloraft/kiloraft/network/certs/certstest"
	"github.com/kiloraft/kiloraft/test/kit/cputest"
)

// slowHealth keeps calls under way, so that one fails if their connection is closed without notice.
type slowHealth struct{ *health.Server }

func (h slowHealth) Check(ctx context.Context, q *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	time.Sleep(50 * time.Millisecond)
	return h.Server.Check(ctx, q)
}

func writeTo(t *testing.T, path string, sources ...string) {
	var content []byte
	for _, source := range sources {
		part, err := os.ReadFile(source)
		ok(t, err)
		content = append(content, part...)
	}
	ok(t, os.WriteFile(path+".new", content, 0o600))
	ok(t, os.Rename(path+".new", path))
}

// watchAs returns a client that shows the present certificate in each handshake, and a channel that is closed at the
// end of its watch.
func watchAs(t *testing.T, address string, ca *certstest.Certificate,
	present func() *certstest.Certificate) (healthpb.HealthClient, <-chan struct{}) {
	config := ca.ClientConfig(present())
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &present().Pair, nil
	}
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(credentials.NewTLS(config)))
	ok(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	client, ended := healthpb.NewHealthClient(conn), make(chan struct{})
	watch, err := client.Watch(t.Context(), &healthpb.HealthCheckRequest{})
	ok(t, err)
	_, err = watch.Recv()
	ok(t, err)
	go func() {
		_, _ = watch.Recv() // the status never changes
		close(ended)
	}()
	return client, ended
}

func awaitEnd(t *testing.T, ended <-chan struct{}) {
	t.Helper()
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Error("the connection with the old certificate stays open")
	}
}

func TestPortEndsOnlyConnectionsThatNoLongerVerify(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	for _, cause := range []string{"is not signed by", "is revoked"} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			oldCA, newCA, dir := certstest.NewAuthority(t, "old"), certstest.NewAuthority(t, "new"), t.TempDir()
			own, log := newCA.Issue("port", certstest.Options{Server: true}), new(testLog)
			cfg := ForeignPortConfig{CertFile: own.CertFile, KeyFile: own.KeyFile,
				AuthoritiesFile: filepath.Join(dir, "ca"), RevocationsFile: filepath.Join(dir, "crl")}
			writeTo(t, cfg.AuthoritiesFile, oldCA.CertFile, newCA.CertFile)
			ok(t, os.WriteFile(cfg.RevocationsFile, oldCA.Revoke(oldCA.Issue("other", certstest.Options{})), 0o600))
			port, err := OpenForeignPort(cfg, log.logger())
			ok(t, err)
			l := port.Listen(listenLoopback(t), log.logger())
			server := grpc.NewServer(grpc.Creds(ForeignServerCredentials()))
			healthpb.RegisterHealthServer(server, slowHealth{health.NewServer()})
			go func() { _ = server.Serve(l) }()
			defer server.Stop()

			old := oldCA.Issue("old", certstest.Options{})
			renewed := newCA.Issue("new", certstest.Options{})
			var present atomic.Pointer[certstest.Certificate]
			present.Store(old)
			rotating, oldEnded := watchAs(t, l.Addr().String(), newCA, present.Load)
			present.Store(renewed)
			_, validEnded := watchAs(t, l.Addr().String(), newCA, present.Load)
			switch cause {
			case "is not signed by":
				writeTo(t, cfg.AuthoritiesFile, newCA.CertFile)
			case "is revoked":
				ok(t, os.WriteFile(cfg.RevocationsFile, oldCA.Revoke(old), 0o600))
				port.source.Reload() // the file may have its old size and time
			}

			calling, stop := context.WithCancel(t.Context())
			var calls sync.WaitGroup
			calls.Go(func() {
				for calling.Err() == nil {
					if _, err := rotating.Check(t.Context(), &healthpb.HealthCheckRequest{}); err != nil {
						t.Errorf("a client that has renewed its certificate gets %v", err)
						return
					}
				}
			})
			awaitEnd(t, oldEnded)
			stop()
			calls.Wait()
			log.waitFor(t, cause)
			select {
			case <-validEnded:
				t.Error("a connection with a valid certificate was closed")
			default:
			}
		})
	}
}

// Each side has to act by itself, because the other may be the thief.
func TestEitherNodeEndsAConnectionToARemovedAuthority(t *testing.T) {
	cputest.Long(t)
	t.Parallel()
	for _, side := range []string{"caller", "callee"} {
		t.Run(side, func(t *testing.T) {
			t.Parallel()
			dirs, log := map[string]string{"caller": makeCerts(t), "callee": makeCerts(t)}, new(testLog)
			trusted, alone := certFile(dirs[side], caName), filepath.Join(t.TempDir(), "ca")
			writeTo(t, alone, trusted)
			for _, dir := range dirs {
				writeTo(t, certFile(dir, caName), certFile(dirs["caller"], caName), certFile(dirs["callee"], caName))
			}
			source, err := OpenNode(dirs["caller"], "", log.logger())
			ok(t, err)
			address := serve(t, dirs["callee"]).address
			raw, err := net.Dial("tcp", address)
			ok(t, err)
			conn, _, err := source.ClientCredentials().ClientHandshake(t.Context(), address, raw)
			ok(t, err)
			_, err = conn.Read(make([]byte, 1))
			ok(t, err)

			writeTo(t, trusted, alone)
			ended := make(chan struct{})
			go func() {
				_, _ = io.Copy(io.Discard, conn)
				close(ended)
			}()
			awaitEnd(t, ended)
			if _ = conn.Close(); len(source.open.list()) > 0 {
				t.Error("the source keeps a closed connection")
			}
		})
	}
}

// writtenConn has what was written.
type writtenConn struct {
	TLSConn
	written string
}

func (c *writtenConn) Write(p []byte) (int, error) {
	c.written += string(p)
	return len(p), nil
}

func TestGoAwayInterruptsNoFrame(t *testing.T) {
	const (
		settings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		headers  = "\x00\x00\x02\x01\x00\x00\x00\x00\x01ab" + "\x00\x00\x01\x09\x04\x00\x00\x00\x01c"
		data     = "\x00\x00\x0b\x00\x00\x00\x00\x00\x01hello world"
		all      = settings + headers + data
	)
	for asked := range len(all) + 1 {
		below := new(writtenConn)
		c := &goAwayConn{TLSConn: below}
		_, _ = c.Write([]byte(all[:asked]))
		c.send()
		for _, b := range []byte(all[asked:]) {
			_, _ = c.Write([]byte{b})
		}
		at := len(all)
		if asked <= len(settings) {
			at = len(settings)
		} else if asked <= len(settings+headers) {
			at = len(settings + headers)
		}
		if below.written != all[:at]+GoAwayFrame+all[at:] {
			t.Fatalf("asked after %d bytes, it writes %q", asked, below.written)
		}
	}
}
