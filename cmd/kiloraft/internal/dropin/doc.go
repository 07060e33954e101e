// Package dropin translates etcd's configuration into a server.Config, for `kiloraft etcd`.
//
//	table.go           every flag of etcd 3.4 to 3.7, and what becomes of it
//	flags.go           the command line and the variables ETCD_*
//	config_file.go     --config-file, which replaces both
//	translate.go       limits and settings
//	ports.go           the ports for members and for clients, and their certificates
//	member.go          the name, the flags --initial-* and the data directory
//	resolve.go         names in --initial-cluster, and --discovery-srv
//	takeover.go        a data directory that has etcd's files
//	check.go           --check
//	log.go             etcd's format of the log, and the notification of systemd
//
// Invariant: what starts etcd starts Kiloraft, but for a flag that restricts access in etcd and cannot be honoured.
// Such a flag is refused, unless Kiloraft is always stricter. Proxies and discovery services are refused, too.
package dropin
