package output

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"

	"golang.org/x/term"

	"github.com/kiloraft/kiloraft/internal/input"
)

// Streams are the standard streams of a command, with what decides how it writes to them.
type Streams struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	LookupEnv      func(string) (string, bool)
	IsTerminal     func(any) bool // of Stdin, Stdout or Stderr
	Format         string         // --output: "table" or "json"
	LogFormat      string         // --log-format: "text" or "json"
}

// AsJSON reports whether the output is JSON.
func (s *Streams) AsJSON() bool { return s.Format == "json" }

// IsTerminal reports whether w is a terminal.
func IsTerminal(w any) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// CanRedraw reports whether w is a terminal that can move its cursor.
func (s *Streams) CanRedraw(w any) bool {
	return s.IsTerminal(w) && s.Variable("TERM") != "dumb"
}

// UsesColor reports whether text for w may have colours.
func (s *Streams) UsesColor(w io.Writer) bool {
	_, off := s.LookupEnv("NO_COLOR")
	return !off && s.CanRedraw(w)
}

// PrintMessage prints a message on standard error: on one line, or on as many as a terminal needs. Beside a log
// in JSON it is a line of that.
func (s *Streams) PrintMessage(format string, args ...any) {
	s.printMessage(slog.LevelWarn, format, args...)
}

// PrintFailure is PrintMessage for the error that ends a command.
func (s *Streams) PrintFailure(format string, args ...any) {
	s.printMessage(slog.LevelError, format, args...)
}

func (s *Streams) printMessage(level slog.Level, format string, args ...any) {
	if s.LogFormat == "json" {
		s.Logger("warn").Log(context.Background(), level, fmt.Sprintf(format, args...))
		return
	}
	fmt.Fprintln(s.Stderr, Fold(fmt.Sprintf(format, args...), TerminalWidth(s.Stderr), 2))
}

// Variable returns the clean value of an environment variable; "" if it is not set.
func (s *Streams) Variable(name string) string {
	text, _ := s.LookupEnv(name)
	return input.Clean(text)
}

// Print writes the output of a command: record as a JSON document with -o json, else what
// writeText writes.
func (s *Streams) Print(record any, writeText func(w io.Writer) error) error {
	if s.AsJSON() {
		e := json.NewEncoder(s.Stdout)
		e.SetIndent("", "  ")
		e.SetEscapeHTML(false)
		return e.Encode(record)
	}
	return writeText(s.Stdout)
}

// PrintText is Print for a text that is complete.
func (s *Streams) PrintText(record any, text string) error {
	return s.Print(record, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
}

// PrintFolded is PrintText for a text whose lines a terminal may break; see Fold.
func (s *Streams) PrintFolded(record any, text string, indent int) error {
	return s.PrintText(record, Fold(text, TerminalWidth(s.Stdout), indent))
}

// PrintLine is PrintText for one line.
func (s *Streams) PrintLine(record any, format string, args ...any) error {
	return s.PrintText(record, fmt.Sprintf(format+"\n", args...))
}

// Emphasis colours a word green or red if w takes colours. The word alone carries the meaning.
func (s *Streams) Emphasis(w io.Writer, good bool, word string) string {
	if !s.UsesColor(w) {
		return word
	}
	if good {
		return "\x1b[32m" + word + "\x1b[0m"
	}
	return "\x1b[1;31m" + word + "\x1b[0m"
}
