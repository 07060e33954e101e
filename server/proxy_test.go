package server

import (
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"

	"github.com/kiloraft/kiloraft/network/certs/certstest"
)

// startProxy returns the address of a proxy that ends TLS, and the configuration of its clients. It offers target h2 and http/1.1, and
// speaks what was negotiated.
func startProxy(t *testing.T, target string, config *tls.Config) (string, *tls.Config) {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: target})
	proxy.Transport = &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}
	front := httptest.NewUnstartedServer(proxy)
	front.EnableHTTP2 = true
	front.StartTLS()
	t.Cleanup(front.Close)
	return front.Listener.Addr().String(), &tls.Config{RootCAs: front.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
}

// One connection of a proxy carries gRPC and JSON, and its certificate is the caller of both.
func (x *etcdPortTest) throughAProxy(t *testing.T) {
	x.enableAuth()
	defer x.disableAuth()
	for target, config := range map[string]*tls.Config{
		x.secure:  x.foreignConfig("root", certstest.Options{}),
		x.address: x.tlsConfig("client.admin"),
	} {
		address, front := startProxy(t, target, config)
		conn, web := dial(t, address, credentials.NewTLS(front)), newWebClient(t, address, front.Clone())
		web.expect("/livez", "", 200, "ok")
		jsonWatch, watch := web.watch(), succeed(etcdpb.NewWatchClient(conn).Watch(t.Context()))
		create := &etcdpb.WatchRequest_CreateRequest{CreateRequest: &etcdpb.WatchCreateRequest{Key: []byte("a")}}
		succeed(0, watch.Send(&etcdpb.WatchRequest{RequestUnion: create}))
		succeed(watch.Recv())
		succeed(etcdpb.NewKVClient(conn).Put(x.ctx, &etcdpb.PutRequest{Key: []byte("a"), Value: make([]byte, 1<<20)}))
		if events := succeed(watch.Recv()).Events; len(events) != 1 || len(events[0].Kv.Value) != 1<<20 {
			t.Errorf("the watch has %d events, or another value", len(events))
		}
		jsonWatch.expect(`"events"`)
		_ = jsonWatch.requests.(io.Closer).Close() // the client of HTTP/2 waits for its body
	}
	address, front := startProxy(t, x.secure, x.foreignConfig("nobody", certstest.Options{}))
	if err := getKey(x.ctx, dial(t, address, credentials.NewTLS(front))); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		t.Errorf("a proxy that is no user: %v", err)
	}
}
