package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kiloraft/kiloraft/client"
	"github.com/kiloraft/kiloraft/cmd/kiloraft/internal/connection"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/shard"
)

// Exit codes. Scripts depend on them.
const (
	ExitDone     = 0
	ExitFailed   = 1
	ExitUsage    = 2
	ExitNotFound = 3
)

// UsageError reports a wrong command line.
type UsageError struct{ text string }

func (e *UsageError) Error() string { return e.text }

// Usagef returns a UsageError.
func Usagef(format string, args ...any) error {
	return &UsageError{text: fmt.Sprintf(format, args...)}
}

var parserWords = regexp.MustCompile(`strconv\.\w+: parsing ".*": `)

// flagSyntaxError returns the error of a flag's parser as a usage error, without Go's words.
func flagSyntaxError(err error) error {
	return Usagef("%s", parserWords.ReplaceAllString(err.Error(), ""))
}

// OperationError is an error of an operation on keys. Its text begins with the operation, so
// that the name of the command is left out.
type OperationError struct {
	Operation string // like `put "user/17"`
	Err       error
}

func (e *OperationError) Error() string {
	text := e.Err.Error()
	if strings.HasPrefix(text, e.Operation+": ") { // the client library has named it
		return text
	}
	return e.Operation + ": " + text
}
func (e *OperationError) Unwrap() error { return e.Err }

// notFoundError reports that what a command names does not exist.
type notFoundError struct{ error }

// NotFoundf returns an error with the exit code ExitNotFound.
func NotFoundf(format string, args ...any) error { return notFoundError{fmt.Errorf(format, args...)} }

// ExitError ends the program with an exit code and prints nothing.
type ExitError struct{ Code int }

func (e *ExitError) Error() string { return fmt.Sprintf("exit code %d", e.Code) }

// finish returns the exit code for err, the result of cmd. If err is not nil it prints the one
// line that ends a failed command.
func (cc *Context) finish(cmd *cobra.Command, err error) int {
	var exit *ExitError
	var usage *UsageError
	switch {
	case err == nil:
		return ExitDone
	case errors.As(err, &exit):
		return exit.Code
	case errors.As(err, &usage):
		cc.PrintFailure("%s: %s (see %s --help)", commandName(cmd), cc.NameVariables(usage.text), cmd.CommandPath())
		return ExitUsage
	}
	name := commandName(cmd)
	if _, ok := errors.AsType[*OperationError](err); ok {
		name = cmd.Root().Name()
	}
	cc.PrintFailure("%s: %s", name, cc.NameVariables(cc.withEndpointAdvice(cc.ErrorText(err))))
	if errors.As(err, new(notFoundError)) || errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrLeaseNotFound) {
		return ExitNotFound
	}
	cc.adviseMember(cmd)
	return ExitFailed
}

// withEndpointAdvice adds what to check to the text of a command that found nothing listening at its endpoints.
func (cc *Context) withEndpointAdvice(text string) string {
	if cc.endpointsFlag == "" || cc.responded.Load() || !refusedEndpoint.MatchString(text) {
		return text
	}
	return text + "; is the node running? Check " + cc.endpointsFlag
}

// refusedEndpoint matches the texts of package connection for endpoints at which nothing listens.
var refusedEndpoint = regexp.MustCompile(`(cannot connect to|no endpoint is available:) .*: connection refused$`)

// FlagError returns err as a usage error if it refuses a flag or an argument whatever the state of the
// cluster is. Only the caller knows the latter: a node that does not exist yet may exist tomorrow.
func FlagError(err error) error {
	if shard.RefusedInput(err) == shard.InputArgument {
		return Usagef("%v", err)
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

// ErrorText returns the text of err for the terminal: on one line, without gRPC's words, and with
// the flag to change after a timeout.
func (cc *Context) ErrorText(err error) string {
	text := err.Error()
	if _, ok := errors.AsType[*VerbatimError](err); ok {
		return text
	}
	if unreachable, ok := errors.AsType[*client.UnreachableError](err); ok {
		text = strings.Replace(text, unreachable.Error(), connection.UnreachableText(unreachable), 1)
	}
	if errors.Is(err, shard.ErrConflict) {
		text = strings.Replace(text, shard.ErrConflict.Error(), "transaction conflict; retry the transaction", 1)
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		text = replaceCause(text, deadlineText, "timed out after "+words.Duration(cc.Global.Timeout)+" (--timeout)")
	case errors.Is(err, context.Canceled):
		text = replaceCause(text, interruptText, "interrupted")
	}
	if isOutage(err) {
		text += "; see `kiloraft doctor`"
	}
	return connection.PlainText(text)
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

// VerbatimError is printed as it is, with its line breaks: it has lines of the logs of nodes.
type VerbatimError struct{ Text string }

func (e *VerbatimError) Error() string { return e.Text }

// WithoutOperation removes the name that the client library gives the operation from err: the
// command adds its own.
func WithoutOperation(err error) error {
	if named, ok := errors.AsType[*client.OpError](err); ok {
		return named.Err
	}
	if ofLease, ok := errors.AsType[*client.LeaseError](err); ok {
		return ofLease.Err
	}
	return err
}
