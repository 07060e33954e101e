// Package process has the commands that bring nodes up: start, init, demo, and cert for their certificates.
// It also has version, and decides how a node divides the memory of its container, and how often it collects
// garbage. It tells systemd when a node has started.
package process
