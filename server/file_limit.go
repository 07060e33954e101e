package server

import "log/slog"

const (
	// descriptorsRecommended is the limit below which a node says so at its start.
	descriptorsRecommended = 4096
	// descriptorsReserved are for logs, WALs, tables that are being written, and connections to
	// other nodes.
	descriptorsReserved = 96
	// tablesMin and tablesMax bound the tables and blob files that the store keeps open. The latter is enough for 64 GiB of
	// large values.
	tablesMin, tablesMax = 64, 16_000
	// tablesFew: beyond that many, tables get a quarter of the descriptors instead of half.
	tablesFew      = 2000
	connectionsMin = 16
)

// shareDescriptors divides the limit on open files of the process between the tables of the store
// and connections to the node's ports.
func shareDescriptors(limit uint64) (tables, connections int) {
	n := int(min(limit, 1<<20))
	tables = min(max((n-descriptorsReserved)/2, tablesMin), max(n/4, tablesFew), tablesMax)
	return tables, max(n-descriptorsReserved-tables, connectionsMin)
}

// logLowLimit says how a low limit is divided, and what to do about it.
func logLowLimit(log *slog.Logger, limit uint64, tables, connections int) {
	if limit < descriptorsRecommended {
		log.Warn("the limit on open files is low; raise it to 65536 (`ulimit -n 65536`, or LimitNOFILE=65536 in a systemd unit)",
			"limit", limit, "for_tables", tables, "for_connections", connections)
	}
}
