package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/kiloraft/kiloraft/client/login"
	"github.com/kiloraft/kiloraft/internal/input"
	"github.com/kiloraft/kiloraft/migrate/bulkload"
)

// userFlags are the flags that name the user as whom a command calls.
var userFlags = []string{"user", "password", "password-file"}

// user is that user.
type user struct {
	text, password, passwordFile string // of userFlags
	ignored                      bool

	name     string       // "": none, or Login has not run yet
	login    *login.Login // likewise
	readFrom string       // passwordFile, if Login has used it
}

func (cc *Context) addUserFlags(flags *pflag.FlagSet) {
	flags.Var(SecretFlag(&cc.user.text), "user",
		"authenticate as `NAME` or NAME:PASSWORD; on a terminal, prompts for the password if it is omitted")
	flags.Var(SecretFlag(&cc.user.password), "password",
		"`PASSWORD` for --user; unlike KILORAFT_PASSWORD, this flag is visible to other users of the machine")
	flags.Var(cc.PathFlag(&cc.user.passwordFile), "password-file",
		"read the password for --user from `FILE` (- for standard input)")
}

// secretFlag is a flag whose value neither help nor errors show.
type secretFlag struct{ value *string }

// SecretFlag returns a flag that may have a password.
func SecretFlag(value *string) pflag.Value { return secretFlag{value} }

func (secretFlag) String() string { return "" }
func (secretFlag) Type() string   { return "string" }
func (f secretFlag) Set(s string) error {
	*f.value = s
	return nil
}

// UserName returns the user as whom the command calls, or "". It is known after Target or Login.
func (cc *Context) UserName() string { return cc.user.name }

// IgnoreUser makes the command call without a user, whatever flags and variables say.
func (cc *Context) IgnoreUser() { cc.user = user{ignored: true} }

// Login returns the login of --user, or nil without that flag. The first call may ask for the password.
func (cc *Context) Login() (*login.Login, error) {
	if cc.user.login != nil || cc.user.ignored {
		return cc.user.login, nil
	}
	u := cc.user
	password, file := cc.origin("password", u.password), cc.origin("password-file", u.passwordFile)
	separate := max(password, file)
	if input.Clean(u.text) == "" {
		if separate == fromCommandLine {
			return nil, Usagef("--user is missing: --password and --password-file require it")
		}
		return nil, nil
	}
	// As in etcdctl, a name may have a colon if the password comes separately. A variable does not change how a flag is read.
	name, secret, joined := strings.Cut(input.Clean(u.text), ":")
	var err error
	switch {
	case joined && separate < cc.origin("user", u.text):
		if !strings.ContainsAny(u.text[:1], `"'`) { // else the quotes are around both
			_, secret, _ = strings.Cut(u.text, ":")
		}
		secret, err = CheckPassword(secret)
	case password == file && password != notGiven:
		return nil, Usagef("pass --password or --password-file, not both")
	case password > file:
		name = u.text
		secret, err = CheckPassword(u.password)
	case file > password:
		name, cc.user.readFrom = u.text, u.passwordFile
		if secret, err = cc.ReadPassword(u.passwordFile); err != nil {
			return nil, fmt.Errorf("--password-file: %w", err)
		}
	case cc.CanAsk():
		secret, err = cc.AskForPassword(fmt.Sprintf("Password for %q", name))
	default:
		return nil, Usagef("--user: the password is missing: set KILORAFT_PASSWORD, or pass --password-file")
	}
	if err != nil {
		return nil, fmt.Errorf("--user: %w", err)
	}
	if cc.user.name, err = ParseName("--user", name); err != nil {
		return nil, err
	}
	cc.user.login = login.New(cc.user.name, secret)
	return cc.user.login, nil
}

// origin is where the value of a flag comes from. The larger one takes precedence.
type origin int

const (
	notGiven origin = iota
	fromVariable
	fromCommandLine
)

func (cc *Context) origin(flag, value string) origin {
	switch {
	case value == "":
		return notGiven
	case slices.Contains(cc.flagsFromEnv, flag):
		return fromVariable
	}
	return fromCommandLine
}

// ParseName returns the name of a user or role that an argument or flag stands for. what names that in errors.
func ParseName(what, text string) (string, error) {
	switch name := input.Clean(text); {
	case name == "":
		return "", Usagef("%s: the name is empty", what)
	case !utf8.ValidString(name):
		return "", Usagef("%s: the name is not UTF-8", what)
	default:
		return name, nil
	}
}

// CheckPassword returns the password in the text of a flag or variable. Blanks and quotes may belong to a password. Line ends do not.
func CheckPassword(text string) (string, error) {
	if !utf8.ValidString(text) { // a shell drops the NULs of UTF-16, so its mark must not count
		return "", Usagef("the password is not UTF-8")
	}
	decoded := input.Decode([]byte(text)) // $(cat FILE) keeps the file's byte order mark
	switch password := strings.Trim(string(decoded), "\r\n"); {
	case password == "":
		return "", Usagef("the password is empty")
	case strings.ContainsAny(password, "\r\n"):
		return "", Usagef("the password has several lines; supply only the password")
	default:
		return password, nil
	}
}

// AskForPassword asks on the terminal.
func (cc *Context) AskForPassword(question string) (string, error) {
	typed, err := cc.AskPassword(cc.interrupt, question)
	if err != nil {
		return "", err
	}
	return CheckPassword(typed)
}

// passwordFileBytesMax is far more than a password has in any encoding.
const passwordFileBytesMax = 4 << 10

// ReadPassword returns the password in a file, or on standard input if path is "-".
func (cc *Context) ReadPassword(path string) (string, error) {
	r := cc.Stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		defer f.Close()
		r = f
	} else if cc.IsTerminal(r) {
		return cc.AskForPassword("Password") // reading would show it
	}
	content, err := io.ReadAll(io.LimitReader(r, passwordFileBytesMax+1))
	if err != nil {
		return "", err
	}
	if len(content) > passwordFileBytesMax {
		return "", errors.New("it is too long for a password; supply only the password")
	}
	if content, err = input.DecodeText(content); err != nil {
		return "", fmt.Errorf("the password %w", err)
	}
	// A script that was written for a prompt gives the password twice.
	lines := strings.FieldsFunc(string(content), func(r rune) bool { return r == '\r' || r == '\n' })
	return CheckPassword(strings.Join(slices.Compact(lines), "\n"))
}

// LoginOf returns how calls with a user and a directory of certificates identify themselves. Both are optional.
func LoginOf(user *login.Login, certsDir string) bulkload.Login {
	l := bulkload.Login{Anonymous: user == nil && certsDir == ""}
	if user != nil {
		l.User, l.Password = user.Credentials()
	}
	return l
}
