//go:build !linux

package main

import "errors"

var errLinuxOnly = errors.New("there are namespaces on Linux only")

// runInNamespaces never runs the command: it needs Linux.
func runInNamespaces(cfg *config) (code int, ran bool) {
	cfg.noNamespaces = errLinuxOnly.Error()
	return 0, false
}

func ip(...string) error { return errLinuxOnly }

func mountSmallDisk(string, int64) error { return errLinuxOnly }

func unmount(string) error { return errLinuxOnly }

func fill(string) error { return errLinuxOnly }
