// Package backups has the commands `backup` and `restore`. They read flags and print; the work is in internal/backup,
// internal/backup/repository and internal/restore, whose errors name no flags. errors.go adds the flags and the next step.
//
// `debug restore` is in package debug: it reads a store, not a backup.
package backups
