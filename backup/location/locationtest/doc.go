// Package locationtest has what tests of backups need instead of a disk or a cloud.
//
// Memory is a location that fails, waits or dies at a chosen operation, and whose files can be damaged:
//
//	files := locationtest.NewMemory()
//	process := files.Share()  // the same files, with faults of its own
//	process.KillAfter(3)      // its third Put or Delete has effect, and is its last
//	process.Intercept(func(ctx context.Context, op locationtest.Operation) error { ... })
//	files.Flip(files.Names("")[0], 100)
//
// S3 is a server for httptest, and Flaky puts faults in front of it or of a real one. Conform tests a location.
package locationtest
