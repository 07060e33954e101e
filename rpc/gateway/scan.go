package gateway

import (
	"bytes"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	// depthMax is more than the 128 nested transactions that etcd takes by default, with three brackets each.
	depthMax = 450
	// fieldsMax is enough for a transaction whose three lists are full, with all options set.
	fieldsMax = 400_000
)

// scanner finds the end of a JSON object that arrives in pieces, and counts its depth and fields. It leaves the syntax to
// protojson. encoding/json could find the end too, but allocates without asking the budget.
type scanner struct {
	depth    int
	fields   int // at least the members of objects and the elements of arrays
	inString bool
	escaped  bool // the last byte was a backslash in a string
}

// scan returns how many bytes of piece belong to the object, and whether it is complete. Text that does not begin like an object
// is complete at once, so that the decoder refuses it.
func (s *scanner) scan(piece []byte) (n int, complete bool, err error) {
	if s.depth == 0 && len(piece) > 0 && piece[0] != '{' {
		return len(piece), true, nil
	}
	for n < len(piece) {
		if s.inString {
			n += s.skipString(piece[n:])
			continue
		}
		switch piece[n] {
		case '"':
			s.inString = true
		case '{', '[':
			s.depth++
			s.fields++
		case ',':
			s.fields++
		case '}', ']':
			s.depth--
		}
		switch n++; {
		case s.depth == 0:
			return n, true, nil
		case s.depth > depthMax:
			return n, false, rpctypes.ErrGRPCTooManyOps // only transactions nest
		case s.fields > fieldsMax:
			return n, false, rpctypes.ErrGRPCRequestTooLarge
		}
	}
	return n, false, nil
}

// skipString returns how many bytes of piece belong to the string that is open, with its closing quote.
func (s *scanner) skipString(piece []byte) int {
	// Most strings are base64, which has no backslash.
	if quote := bytes.IndexByte(piece, '"'); !s.escaped && quote >= 0 && bytes.IndexByte(piece[:quote], '\\') < 0 {
		s.inString = false
		return quote + 1
	}
	for i, c := range piece {
		if c == '"' && !s.escaped {
			s.inString = false
			return i + 1
		}
		s.escaped = c == '\\' && !s.escaped
	}
	return len(piece)
}

// removeSpaces removes the spaces between the tokens of valid JSON, in place. protojson adds some in one build and none in the
// next, and users search responses with grep.
func removeSpaces(text []byte) []byte {
	var s scanner
	kept := 0
	for read := 0; read < len(text); {
		n := 1
		switch text[read] {
		case ' ':
			read++
			continue
		case '"':
			n += s.skipString(text[read+1:])
		}
		kept += copy(text[kept:], text[read:read+n])
		read += n
	}
	return text[:kept]
}
