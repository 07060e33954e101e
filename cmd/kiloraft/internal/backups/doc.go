// Package backups has the commands `backup` and `restore`. They read flags and print; the work is in internal/backup,
// internal/backup/repository and internal/backup/restore. errors.go adds to their errors the flag to change.
//
// `debug restore` is in package debug: it reads a store, not a backup.
package backups
