package process

import (
	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/rpc/tracing"
)

// addTracingFlags adds flags with etcd's names.
func addTracingFlags(start *cobra.Command, c *tracing.Config) {
	const prefix = "distributed-tracing-"
	c.Address, c.Service = tracing.DefaultAddress, "kiloraft"
	f := start.Flags()
	f.BoolVar(&c.Enabled, "enable-distributed-tracing", false,
		"export a trace span for each request that the client has sampled")
	f.Var(cli.WordFlag(&c.Address), prefix+"address",
		"`ADDRESS` of the OpenTelemetry collector (OTLP over gRPC, without TLS)")
	f.Var(cli.WordFlag(&c.Service), prefix+"service-name", "service `NAME` to report in trace spans")
	f.Var(cli.WordFlag(&c.Instance), prefix+"instance-id", "`NAME` that identifies this node in trace spans")
	f.IntVar(&c.SamplingRate, prefix+"sampling-rate", 0,
		"sample `N` out of every million requests that are not already part of a trace")
	cli.GroupFlags(start, "Tracing", "enable-distributed-tracing", prefix+"address", prefix+"service-name",
		prefix+"instance-id", prefix+"sampling-rate")
}
