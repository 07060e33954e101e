package main

import (
	"bufio"
	"context"
	"fmt"

	"github.com/kiloraft/kiloraft/internal/input"
)

// canAsk reports whether a user sees a question and can answer it.
func (a *app) canAsk() bool { return a.isTerminal(a.stdin) && a.isTerminal(a.stderr) }

// confirmed asks the user to type a word, and reports whether they did. Ctrl-C is a no.
func (a *app) confirmed(ctx context.Context, word, question string) bool {
	fmt.Fprintf(a.stderr, "Type %q %s: ", word, question)
	typed := make(chan string, 1)
	go func() { // a terminal cannot be read with a context
		line, _ := bufio.NewReader(a.stdin).ReadString('\n')
		typed <- input.Clean(line)
	}()
	select {
	case line := <-typed:
		return line == word
	case <-ctx.Done():
		fmt.Fprintln(a.stderr)
		return false
	}
}
