package output

import (
	"bufio"
	"context"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/input"
)

// CanAsk reports whether a user sees a question and can answer it.
func (s *Streams) CanAsk() bool { return s.IsTerminal(s.Stdin) && s.IsTerminal(s.Stderr) }

// Confirmed asks the user to type a word, and reports whether they did. Ctrl-C is a no.
func (s *Streams) Confirmed(ctx context.Context, word, question string) bool {
	fmt.Fprintf(s.Stderr, "Type %q %s: ", word, question)
	typed := make(chan string, 1)
	go func() { // a terminal cannot be read with a context
		line, _ := bufio.NewReader(s.Stdin).ReadString('\n')
		typed <- input.Clean(line)
	}()
	select {
	case line := <-typed:
		return line == word
	case <-ctx.Done():
		fmt.Fprintln(s.Stderr)
		return false
	}
}
