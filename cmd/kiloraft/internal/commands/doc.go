// Package commands puts the commands of all audiences in order. Its tests are those of the whole command line.
package commands
