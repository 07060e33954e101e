package words

import (
	"regexp"
	"strings"
)

// plainWord matches what a shell leaves as it is.
var plainWord = regexp.MustCompile(`^[\w@%+:,./-][\w@%+=:,./-]*$`)

// ShellQuote returns what a POSIX shell reads as one word with this text.
func ShellQuote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
