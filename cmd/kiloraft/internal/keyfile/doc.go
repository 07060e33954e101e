// Package keyfile reads and writes the files of `kv export` and `kv import`, one record at a time.
//
// Invariant: Read returns every byte that was exported, by Kiloraft or by another program. A text that could mean two
// things is an error that names its line, and the flag that decides (Options). An export that is cut is an error,
// and its cut record is not passed on (cut.go). Answers of etcdctl that count more keys than they have are read, with a
// warning (Options.Partial).
//
// # JSON
//
// A record is an object with "key", and "value" or "value_base64", or with Go's "Key" and "Value". A file has one on
// each line, or arrays of them, or the answers of `etcdctl get -w json`, in which both key and value are base64. Other
// fields show only who has written the file (origin), and whether the key expires (expiry.go).
//
// # CSV
//
// The header names the columns key, value and value_base64, in any order and among others. Its separator is that of the
// file. A value is in value_base64 if it is not text, or has a CR, which readers of CSV do not keep. A cell that a
// spreadsheet would run as a formula gets a ' in front. If a formula follows a semicolon, a tab or a line end, a value
// is in value_base64, and a key has \x3b for its semicolons. An aligned table loses its padding (csv_table.go).
// Files with tabs or bars, and tables, may have no quoting (csv_rows.go, csv_grid.go). Titles above the header are
// skipped, but a record there is an error (csv_title.go).
//
// In both formats an export names the lease of a key, and writes keys
// as on the command line (shard.FormatUserKey). Read undoes that and the ' by
// itself only in an export, which it knows by its fields or by its exact header.
package keyfile
