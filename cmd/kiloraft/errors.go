package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/shard"
)

// Exit codes. Scripts depend on them.
const (
	exitDone     = 0
	exitFailed   = 1
	exitUsage    = 2
	exitNotFound = 3
)

// usageError reports a wrong command line.
type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

func usagef(format string, args ...any) error {
	return &usageError{text: fmt.Sprintf(format, args...)}
}

var parserWords = regexp.MustCompile(`strconv\.\w+: parsing ".*": `)

// flagSyntaxError returns the error of a flag's parser as a usage error, without Go's words.
func flagSyntaxError(err error) error {
	return usagef("%s", parserWords.ReplaceAllString(err.Error(), ""))
}

// operationError is an error of an operation on keys. Its text begins with the operation, so
// that the name of the command is left out.
type operationError struct {
	operation string // like `put "user/17"`
	err       error
}

func (e *operationError) Error() string {
	text := e.err.Error()
	if strings.HasPrefix(text, e.operation+": ") { // the client library has named it
		return text
	}
	return e.operation + ": " + text
}
func (e *operationError) Unwrap() error { return e.err }

// exitError ends the program with an exit code and prints nothing.
type exitError struct{ code int }

func (e *exitError) Error() string { return fmt.Sprintf("exit code %d", e.code) }

// finish returns the exit code for err, the result of cmd. If err is not nil it prints the one
// line that ends a failed command.
func (a *app) finish(cmd *cobra.Command, err error) int {
	var exit *exitError
	var usage *usageError
	switch {
	case err == nil:
		return exitDone
	case errors.As(err, &exit):
		return exit.code
	case errors.As(err, &usage):
		a.printMessage("%s: %s (see %s --help)", commandName(cmd), a.nameVariables(usage.text), cmd.CommandPath())
		return exitUsage
	}
	name := commandName(cmd)
	var operation *operationError
	if errors.As(err, &operation) {
		name = cmd.Root().Name()
	}
	a.printMessage("%s: %s", name, a.nameVariables(a.errorText(err)))
	if errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrLeaseNotFound) {
		return exitNotFound
	}
	return exitFailed
}

// printMessage prints a message on standard error: on one line, or on as many as a terminal needs.
func (a *app) printMessage(format string, args ...any) {
	fmt.Fprintln(a.stderr, fold(fmt.Sprintf(format, args...), terminalWidth(a.stderr), 2))
}

// flagError returns err as a usage error if it refuses the value of a flag whatever the state of the
// cluster is. Only the caller knows the latter: a node that does not exist yet may exist tomorrow.
func flagError(err error) error {
	var invalid *shard.InvalidError
	if errors.As(err, &invalid) && strings.HasPrefix(invalid.Field, "--") {
		return usagef("%v", err)
	}
	return err
}

// commandName returns the start of an error line: "kiloraft: shard list", or "kiloraft" for
// the root command.
func commandName(cmd *cobra.Command) string {
	root := cmd.Root().Name()
	if rest := strings.TrimPrefix(cmd.CommandPath(), root+" "); rest != cmd.CommandPath() {
		return root + ": " + rest
	}
	return root
}

// grpcConnectionError matches gRPC's text for a failed connection. Its group is the cause.
var grpcConnectionError = regexp.MustCompile(`(?:(?:last connection|latest balancer) error: )?connection error: desc = "(?:transport: )?(?:Error while dialing: )?(?:dial tcp \S+: )?(?:connect: )?([^"]*)"`)

// errorText returns the text of err for the terminal: on one line, without gRPC's words, and with
// the flag to change after a timeout.
func (a *app) errorText(err error) string {
	text := err.Error()
	var failure *nodeFailure
	if errors.As(err, &failure) {
		return text
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		text = replaceCause(text, deadlineText, "timed out after "+durationText(a.global.timeout)+" (--timeout)")
	case errors.Is(err, context.Canceled):
		text = replaceCause(text, interruptText, "interrupted")
	}
	if isOutage(err) {
		text += "; see `kiloraft doctor`"
	}
	return plainText(text)
}

// plainText returns the text of an error on one line and without gRPC's words.
func plainText(text string) string {
	text = grpcConnectionError.ReplaceAllString(text, "$1")
	return strings.TrimSpace(strings.ReplaceAll(text, "\n", "; "))
}

// isOutage reports whether an operation has failed because a shard does not serve, perhaps for a
// moment only.
func isOutage(err error) bool {
	var gaveUp *client.GaveUpError
	var noLeader *shard.NotLeaderError
	return errors.As(err, &gaveUp) && errors.Is(err, context.DeadlineExceeded) || errors.As(err, &noLeader) ||
		errors.Is(err, shard.ErrUnavailable) || errors.Is(err, shard.ErrNoRevision) || errors.Is(err, shard.ErrUndetermined)
}

var (
	deadlineText = regexp.MustCompile(regexp.QuoteMeta(context.DeadlineExceeded.Error()))
	// interruptText matches the texts of a cancelled context, and of one that a signal has cancelled.
	interruptText = regexp.MustCompile(regexp.QuoteMeta(context.Canceled.Error()) + `|[a-z]+ signal received`)
)

// replaceCause replaces the first match of cause in text, or puts replacement in front if there is none.
func replaceCause(text string, cause *regexp.Regexp, replacement string) string {
	at := cause.FindStringIndex(text)
	if at == nil {
		return replacement + ": " + text
	}
	return text[:at[0]] + replacement + text[at[1]:]
}
