package tracing

import (
	"context"
	"encoding/binary"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	queuedSpansMax = 2048
	// batchSpansMax keeps a request below the 4 MiB that collectors accept.
	batchSpansMax = 512
	batchDelay    = 200 * time.Millisecond
	exportTimeout = 10 * time.Second
	closeTimeout  = time.Second

	// The request of exportMethod has the encoding of TracesData. Its own package would link a gateway for HTTP.
	exportMethod = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
)

// Exporter sends spans from one goroutine. It is safe for concurrent use.
type Exporter struct {
	samplingRate    int
	resource        *resourcepb.Resource
	headers         metadata.MD
	conn            *grpc.ClientConn
	log             *slog.Logger
	queue           chan *tracepb.Span
	closing, closed chan struct{}
	dropped         atomic.Uint64
}

// Start returns nil unless tracing is enabled. It reads OpenTelemetry's variables, and connects when there is a span.
func Start(cfg Config, log *slog.Logger) (*Exporter, error) {
	if err := cfg.Check(); err != nil || !cfg.Enabled {
		return nil, err
	}
	target, _ := cfg.target() // Check has its error
	conn, err := grpc.NewClient(target, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(), grpc.WithDisableServiceConfig())
	if err != nil {
		return nil, err
	}
	logIgnoredVariables(log)
	self := readResource(cfg, log)
	e := &Exporter{
		samplingRate: cfg.SamplingRate, resource: &resourcepb.Resource{Attributes: attributesOf(self)},
		headers: readHeaders(log), conn: conn, log: log, queue: make(chan *tracepb.Span, queuedSpansMax),
		closing: make(chan struct{}), closed: make(chan struct{}),
	}
	go e.run()
	return e, nil
}

// Export queues the span of a call that has just ended. method is like "etcdserverpb.KV/Put". It does not block.
func (e *Exporter) Export(parent Parent, method string, took time.Duration, code codes.Code, fields []slog.Attr) {
	service, name, _ := strings.Cut(method, "/")
	standard := []slog.Attr{slog.String("rpc.system", "grpc"), slog.String("rpc.service", service),
		slog.String("rpc.method", name), slog.Int("rpc.grpc.status_code", int(code))}
	end := uint64(time.Now().UnixNano())
	span := &tracepb.Span{
		TraceId: parent.Trace[:], SpanId: binary.BigEndian.AppendUint64(nil, newID()),
		Name: method, Kind: tracepb.Span_SPAN_KIND_SERVER, StartTimeUnixNano: end - uint64(took), EndTimeUnixNano: end,
		Attributes: attributesOf(append(standard, fields...)),
	}
	if parent.span != [8]byte{} {
		span.ParentSpanId = parent.span[:]
	}
	switch code { // those that OpenTelemetry takes for the server's fault
	case codes.Unknown, codes.DeadlineExceeded, codes.Unimplemented, codes.Internal, codes.Unavailable, codes.DataLoss:
		span.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: code.String()}
	}
	select {
	case e.queue <- span:
	default:
		e.dropped.Add(1)
	}
}

// attributesOf leaves out empty texts.
func attributesOf(fields []slog.Attr) (all []*commonpb.KeyValue) {
	for _, f := range fields {
		value := new(commonpb.AnyValue)
		if f.Value.Kind() == slog.KindInt64 {
			value.Value = &commonpb.AnyValue_IntValue{IntValue: f.Value.Int64()}
		} else if text := f.Value.String(); text != "" {
			value.Value = &commonpb.AnyValue_StringValue{StringValue: strings.ToValidUTF8(text, "?")}
		}
		if value.Value != nil {
			all = append(all, &commonpb.KeyValue{Key: f.Key, Value: value})
		}
	}
	return all
}

func (e *Exporter) run() {
	defer close(e.closed)
	for batch := e.nextBatch(); len(batch) > 0; batch = e.nextBatch() {
		if err := e.send(batch); err != nil {
			e.dropped.Add(uint64(len(batch)))
			e.log.Warn("spans were dropped; check the collector at --distributed-tracing-address", "err", err)
		}
	}
}

// nextBatch returns no spans only after Close.
func (e *Exporter) nextBatch() (batch []*tracepb.Span) {
	var due <-chan time.Time
	for len(batch) < batchSpansMax {
		select {
		case span := <-e.queue:
			if due == nil {
				due = time.After(batchDelay)
			}
			batch = append(batch, span)
		case <-due:
			return batch
		case <-e.closing:
			if len(e.queue) == 0 {
				return batch
			}
		}
	}
	return batch
}

func (e *Exporter) send(batch []*tracepb.Span) error {
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(context.Background(), e.headers), exportTimeout)
	defer cancel()
	spans := &tracepb.ResourceSpans{Resource: e.resource, ScopeSpans: []*tracepb.ScopeSpans{{Spans: batch}}}
	request := &tracepb.TracesData{ResourceSpans: []*tracepb.ResourceSpans{spans}}
	return e.conn.Invoke(ctx, exportMethod, request, new(emptypb.Empty), grpc.WaitForReady(true))
}

// Dropped returns how many spans have not reached the collector. e may be nil.
func (e *Exporter) Dropped() uint64 {
	if e == nil {
		return 0
	}
	return e.dropped.Load()
}

// Close sends the spans that wait, for at most a second. e may be nil.
func (e *Exporter) Close() {
	if e == nil {
		return
	}
	close(e.closing)
	select {
	case <-e.closed:
	case <-time.After(closeTimeout):
	}
	_ = e.conn.Close() // fails only the second time
	<-e.closed
}
