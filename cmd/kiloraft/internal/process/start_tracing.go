package process

import (
	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/cli"
	"github.com/kiloraft/kiloraft/internal/tracing"
)

// addTracingFlags adds flags with etcd's names.
func addTracingFlags(start *cobra.Command, c *tracing.Config) {
	const prefix = "distributed-tracing-"
	c.Address, c.Service = tracing.DefaultAddress, "kiloraft"
	f := start.Flags()
	f.BoolVar(&c.Enabled, "enable-distributed-tracing", false, "send a span for each call that its client has sampled")
	f.Var(cli.WordFlag(&c.Address), prefix+"address", "`ADDRESS` of the collector, for OTLP over gRPC without TLS")
	f.Var(cli.WordFlag(&c.Service), prefix+"service-name", "`NAME` of the service in spans")
	f.Var(cli.WordFlag(&c.Instance), prefix+"instance-id", "`NAME` of this node in spans")
	f.IntVar(&c.SamplingRate, prefix+"sampling-rate", 0, "also sample `N` of a million calls that belong to no trace")
	cli.GroupFlags(start, "Tracing", "enable-distributed-tracing", prefix+"address", prefix+"service-name",
		prefix+"instance-id", prefix+"sampling-rate")
}
