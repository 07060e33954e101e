package tracing

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestClientDecidesIfItsHeaderIsValid(t *testing.T) {
	trace, span := strings.Repeat("a", 32), strings.Repeat("b", 16)
	ids := "-" + trace + "-" + span + "-"
	never, always, byRate := [2]bool{}, [2]bool{true, true}, [2]bool{false, true}
	for header, want := range map[string][2]bool{
		"00" + ids + "01": always, "00" + ids + "03": always, "01" + ids + "01-more": always,
		"00" + ids + "00": never, "00" + ids + "02": never,
		"": byRate, "00" + ids: byRate, "ff" + ids + "01": byRate, "00" + ids + "01-more": byRate, "00" + ids + "x1": byRate,
		"00" + strings.ReplaceAll(ids, "a", "0") + "01": byRate,
	} {
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(Header, header))
		for i, rate := range []int{0, million} {
			if _, sampled := (&Exporter{samplingRate: rate}).Sample(ctx); sampled != want[i] {
				t.Errorf("%q at the rate %d: sampled %v", header, rate, sampled)
			}
		}
	}
}

func FuzzParent(f *testing.F) {
	f.Add("00-" + strings.Repeat("a", 32) + "-" + strings.Repeat("b", 16) + "-01")
	f.Fuzz(func(t *testing.T, header string) {
		p, _, ok := parseParent(header)
		if ok && !strings.EqualFold(header[3:52], fmt.Sprintf("%x-%x", p.Trace, p.span)) {
			t.Errorf("%q gives %v", header, p)
		}
	})
}

func TestAddressAsPeopleTypeIt(t *testing.T) {
	for address, want := range map[string]string{
		"": "dns:///localhost:4317", " c ": "dns:///c:4317", "http://c:1/": "dns:///c:1", "[::1]:2": "dns:///[::1]:2",
		"unix:///s": "unix:///s", "https://c:1": "", "c:1/v1/traces": "", "c:99999": "", "a,b": "",
	} {
		if got, err := (Config{Address: address}).target(); got != want || (err != nil) != (want == "") {
			t.Errorf("%q gives %q, %v", address, got, err)
		}
	}
}

func TestSilentCollectorBlocksNobody(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	e, err := Start(Config{Enabled: true, Address: silent.Addr().String()}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	const spans = 5 * queuedSpansMax
	for range spans {
		e.Export(Parent{}, "KV/Put", 0, codes.OK, nil)
	}
	held := spans - e.Dropped()
	e.Close()
	if held > queuedSpansMax+batchSpansMax || e.Dropped() != spans {
		t.Errorf("%d spans were held, and %d dropped in the end", held, e.Dropped())
	}
}

func TestVariablesReachTheCollectorOrAreLogged(t *testing.T) {
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", " cluster = north%2C1,service.name=other,service.instance.id=n1,")
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "X-Tenant=a+b=,secret,"+
		"Authorization: secret=,a!b=secret,token=secret%0A,city=Z%C3%BCrich,Connection=close,a_1.b-bin=%00")
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "")
	t.Setenv("OTEL_TRACES_SAMPLER", "secret")
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	arrived := make(chan []string, 1)
	collector := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		got, request := metadata.ValueFromIncomingContext(s.Context(), "x-tenant"), new(tracepb.TracesData)
		defer func() { arrived <- got }()
		if err := s.RecvMsg(request); err != nil {
			return err
		}
		for _, a := range request.ResourceSpans[0].Resource.Attributes {
			got = append(got, a.Key+":"+a.Value.GetStringValue())
		}
		return s.SendMsg(new(tracepb.TracesData))
	}))
	go collector.Serve(socket)
	defer collector.Stop()
	var log strings.Builder
	cfg := Config{Enabled: true, Address: socket.Addr().String(), Service: "etcd"}
	e, err := Start(cfg, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	text := log.String()
	if !strings.Contains(text, "OTEL_TRACES_SAMPLER") || !strings.Contains(text, "HEADERS entry=2") ||
		strings.Count(text, "HEADERS entry=") != 6 || strings.Contains(text, "entry=8") ||
		strings.Contains(text, "secret") || strings.Contains(text, "ATTRIBUTES") {
		t.Fatalf("logged: %s", text)
	}
	e.Export(Parent{}, "KV/Put", 0, codes.OK, nil)
	if got := strings.Join(<-arrived, " "); got != "a+b= cluster:north,1 service.instance.id:n1 service.name:etcd" {
		t.Errorf("the collector gets %q", got)
	}
}
