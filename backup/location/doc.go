// Package location stores the files of a backup in a folder or below a prefix of an S3 bucket. It
// knows nothing of their content.
//
//	loc, err := location.Open(ctx, "s3://backups/prod", location.Options{})
//	err = loc.Put(ctx, "chain/events/1-9", content)
//	for file, err := range loc.List(ctx, "chain/") { ... }
//
// All locations keep these rules, which locationtest.Conform tests:
//
//  1. A file is there whole or not at all, whenever the writer is killed.
//  2. Once Put or Delete has returned without an error, its effect is durable, and Get and List see it.
//     After an error the effect is unknown, and the caller may repeat the call.
//  3. ErrNotFound means that the location answered and lacks the file. An outage is another error.
//  4. Reading changes nothing, so it works on a read-only location.
//
// An error names the file, the location and the cause, and never a secret.
//
// A folder refuses to work while its disk is unmounted (folder_mount.go), and keeps its files with one owner
// (folder_owner.go). A bucket repeats failed requests
// for half a minute (s3.go); s3_errors.go tells which failures are transient. It never sends a request
// without credentials, and asks a metadata address only with Options.InstanceRole (s3_credentials.go).
// It follows its server to another region (s3_region.go), asks for server-side encryption (s3_encryption.go),
// and warns of lifecycle rules that are harmful or missing (s3_lifecycle.go).
package location
