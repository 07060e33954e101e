package tracing

import (
	"cmp"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"
)

// A collector tells clusters and tenants apart by these variables.
const (
	attributesVariable   = "OTEL_RESOURCE_ATTRIBUTES"
	headersVariable      = "OTEL_EXPORTER_OTLP_HEADERS"
	traceHeadersVariable = "OTEL_EXPORTER_OTLP_TRACES_HEADERS"
)

// readResource returns the attributes of this process. The flags override the variable.
func readResource(cfg Config, log *slog.Logger) (all []slog.Attr) {
	pairs := readPairs(attributesVariable, func(string, string) bool { return true }, log)
	pairs["service.name"] = cmp.Or(cfg.Service, pairs["service.name"])
	pairs["service.instance.id"] = cmp.Or(cfg.Instance, pairs["service.instance.id"])
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		all = append(all, slog.String(strings.ToValidUTF8(key, "?"), pairs[key]))
	}
	return all
}

// readHeaders returns the headers of each request to the collector.
func readHeaders(log *slog.Logger) metadata.MD {
	if os.Getenv(traceHeadersVariable) != "" {
		return metadata.New(readPairs(traceHeadersVariable, isHeader, log))
	}
	return metadata.New(readPairs(headersVariable, isHeader, log))
}

// isHeader reports whether gRPC can send a header. Otherwise it would fail the whole request.
func isHeader(name, value string) bool {
	name = strings.ToLower(name)
	printable := !strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' })
	return strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == "" &&
		name != "connection" && // HTTP/2 forbids it
		(printable || strings.HasSuffix(name, "-bin"))
}

// readPairs parses a variable like "a=1,b=x%20y". It logs no value, because a header may be a secret.
func readPairs(variable string, isValid func(key, value string) bool, log *slog.Logger) map[string]string {
	pairs := map[string]string{}
	for i, pair := range strings.Split(os.Getenv(variable), ",") {
		key, escaped, found := strings.Cut(pair, "=")
		key = strings.TrimSpace(key)
		value, err := url.PathUnescape(strings.TrimSpace(escaped))
		if found && key != "" && err == nil && isValid(key, value) {
			pairs[key] = value
		} else if strings.TrimSpace(pair) != "" {
			log.Warn("ignoring an invalid entry; write KEY=VALUE, with %25 for %; headers need a valid name and value",
				"variable", variable, "entry", i+1)
		}
	}
	return pairs
}

func logIgnoredVariables(log *slog.Logger) {
	read := []string{attributesVariable, headersVariable, traceHeadersVariable}
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, "OTEL_") && value != "" && !slices.Contains(read, name) {
			log.Warn("ignoring an OpenTelemetry variable; use the --distributed-tracing-* flags", "variable", name)
		}
	}
}
