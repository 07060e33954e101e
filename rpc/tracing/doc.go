// Package tracing sends a span for each sampled call to a collector of OpenTelemetry, by OTLP over gRPC.
//
//	if parent, sampled := exporter.Sample(ctx); sampled {
//		exporter.Export(parent, "etcdserverpb.KV/Txn", took, code, fields)
//	}
//
// A span is made when its call has ended, and has no children. So the package needs only OTLP's messages.
// OpenTelemetry's SDK would add eleven modules and 1.3 MiB to the binary.
//
// Invariant: no call waits for the collector. Spans that do not fit into the queue, or that the collector does not take
// in time, are dropped and counted.
package tracing
