package output

import (
	"context"
	"fmt"
	"io"
	"os"

	"golang.org/x/term"
)

// AskPassword asks for a line that the terminal does not show. It returns context.Canceled once interrupt is closed.
func (s *Streams) AskPassword(interrupt <-chan struct{}, question string) (string, error) {
	read := func() ([]byte, error) { return readLine(s.Stdin) }
	if f, ok := s.Stdin.(*os.File); ok {
		fd := int(f.Fd())
		state, err := term.GetState(fd)
		if err != nil {
			return "", err
		}
		defer term.Restore(fd, state) // after Ctrl-C the echo would stay off
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
	}
	fmt.Fprintf(s.Stderr, "%s: ", question)
	defer fmt.Fprintln(s.Stderr)
	var line []byte
	done := make(chan error, 1)
	go func() { // a terminal cannot be read with a context
		var err error
		line, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		if err == io.EOF {
			err = nil
		}
		return string(line), err
	case <-interrupt:
		return "", context.Canceled
	}
}

// readLine reads no further than the end of a line, which it leaves out.
func readLine(r io.Reader) (line []byte, err error) {
	for b := make([]byte, 1); ; line = append(line, b[0]) {
		if _, err := io.ReadFull(r, b); err != nil || b[0] == '\n' {
			return line, err
		}
	}
}
