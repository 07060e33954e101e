package repository

import (
	"errors"
	"fmt"
)

// Errors that callers tell apart with errors.Is. The returned errors have texts of their own, which name no flags.
var (
	// ErrKept: the location has denied deletes of expired files. Expire again later.
	ErrKept         = errors.New("the location keeps expired files")
	ErrNoRepository = errors.New("the location has no repository")
	ErrNotEmpty     = errors.New("the location has files, but no repository")
	ErrForeign      = errors.New("the repository belongs to another cluster")
	ErrKeyMissing   = errors.New("the repository is encrypted, and no key was given")
	ErrWrongKey     = errors.New("the repository is encrypted with another key")
	ErrNotEncrypted = errors.New("a key was given, and the repository is not encrypted")
	ErrNewerFormat  = errors.New("a newer release has written the repository")
	ErrDamaged      = errors.New("a file of the repository is damaged or missing")
	ErrTempDir      = errors.New("the temporary folder cannot be used")

	// ErrNothingRestorable says that no full backup is complete, with its events and state.
	ErrNothingRestorable = errors.New("nothing is restorable")
	// ErrOutsideWindows refuses a revision or a time. The text has the nearest windows.
	ErrOutsideWindows = errors.New("the goal is not restorable")
	// ErrUncertainUsers says that the backup lacks changes of users and roles around the goal. Choose a Side.
	ErrUncertainUsers = errors.New("the users and roles of the revision are not known")
	// ErrUncertainTime refuses a goal that only a clock would decide. The text has the revisions to choose from.
	ErrUncertainTime = errors.New("the times of the backup do not name one revision")
	// ErrTailLost refuses a restore without a goal, because there are newer events than it can reach. The
	// text has the newest revision that is restorable. It has to be asked for.
	ErrTailLost = errors.New("the newest events are not restorable")
)

// A DamageError says what is wrong with a file. It wraps ErrDamaged.
type DamageError struct {
	File   string // relative to the location; a folder if the file's name is not known
	Reason string
}

func (e *DamageError) Error() string { return "backup file " + e.File + ": " + e.Reason }
func (e *DamageError) Unwrap() error { return ErrDamaged }

const reasonMissing = "it is missing"

func missing(name string) *DamageError { return &DamageError{File: name, Reason: reasonMissing} }

func isMissing(err error) bool {
	damage, ok := errors.AsType[*DamageError](err)
	return ok && damage.Reason == reasonMissing
}

// isUnreadable reports whether an error lies in a file, and not in the way to it.
func isUnreadable(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, ErrNewerFormat)
}

// refusal gives one of the errors above a text with the particulars.
type refusal struct {
	kind error
	text string
}

func refuse(kind error, format string, args ...any) error {
	return &refusal{kind, fmt.Sprintf(format, args...)}
}

func isRefusal(err error) bool {
	_, ok := errors.AsType[*refusal](err)
	return ok
}

func (e *refusal) Error() string { return e.text }
func (e *refusal) Unwrap() error { return e.kind }
