// Package standbypb has the service that `kiloraft standby` calls, and the record that the meta shard stores for it.
package standbypb

//go:generate go run -C ../../tools ./protogen api/standbypb/standby.proto
