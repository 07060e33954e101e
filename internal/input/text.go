package input

import (
	"errors"
	"regexp"
	"strings"
	"unicode"
)

// ByteOrderMark is what some editors put at the start of a file.
const ByteOrderMark = "\ufeff"

// isBlank also covers the invisible characters that come with text from a file or a web page.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' }

// Clean returns a value without the blanks and the pairs of quotes around it, and without any CR.
//
// A variable from a file with CRLF ends in CR, which lands in the middle of a value like $DIR/store.
// Quotes remain where no shell reads them: in Docker's --env-file, and in the args of a pod.
func Clean(text string) string {
	text = strings.ReplaceAll(text, "\r", "")
	for {
		text = strings.TrimFunc(text, isBlank)
		if len(text) < 2 || text[0] != '"' && text[0] != '\'' {
			return text
		}
		inner, closed := strings.CutSuffix(text[1:], text[:1])
		if !closed || strings.Contains(inner, text[:1]) {
			return text
		}
		text = inner
	}
}

// Split returns the clean elements of a list. Commas, semicolons, blanks and line ends separate them.
// Empty elements are left out.
func Split(text string) []string {
	var elements []string
	for field := range strings.FieldsFuncSeq(Clean(text), func(r rune) bool { return r == ',' || r == ';' || isBlank(r) }) {
		if element := Clean(field); element != "" {
			elements = append(elements, element)
		}
	}
	return elements
}

var groupedDigits = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}(,\d{3})+$`)

// Digits returns a number as package strconv reads it: clean, without underscores, and without the commas with which
// Kiloraft prints 1,000,000. It is for a number that a unit may follow, where ParseCount would misread 1M.
func Digits(text string) string {
	if text = Clean(text); groupedDigits.MatchString(text) {
		return strings.ReplaceAll(text, ",", "")
	}
	return strings.ReplaceAll(text, "_", "")
}

// ParseBool reads true, yes, on, 1, t or y, and their opposites, in any case.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(Clean(text)) {
	case "true", "yes", "on", "1", "t", "y":
		return true, nil
	case "false", "no", "off", "0", "f", "n":
		return false, nil
	}
	return false, errors.New("must be true or false")
}
