// Package backups has the commands `backup` and `restore`. They read flags and print; the work is in backup,
// backup/repository and backup/restore. errors.go adds to their errors the flag to change.
//
// `debug restore` is in package debug: it reads a store, not a backup.
package backups
