package redact

import (
	"regexp"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/kiloraft/kiloraft/api"
	"github.com/kiloraft/kiloraft/api/kiloraftpb"
	"github.com/kiloraft/kiloraft/shard"
)

var (
	// keylessCommand matches the commands whose arguments are no keys.
	keylessCommand = regexp.MustCompile(`^kiloraft (doctor|status|node|ops|settings|upgrade|role grant-privilege|` +
		`debug check|standby (status|promote)|placement explain|shard (list -o json$|move|transfer-leader))\b`)
	// commandName matches another command without its arguments.
	commandName = regexp.MustCompile(`^kiloraft ((backup|debug|limit|placement|shard|standby) )?[a-z-]+`)
)

// Text returns a sentence without the keys that the caller may not read. Each pair of double quotes counts as a key,
// and each pair of backticks as a command. If the pairs are not what a node writes, the rest of the sentence is hidden.
func (f *Filter) Text(text string) string {
	if f == nil {
		return text
	}
	var out strings.Builder
	for {
		open := strings.IndexAny(text, "\"`")
		if open < 0 {
			return out.String() + text
		}
		out.WriteString(text[:open])
		mark := text[open : open+1]
		inside, rest, closed := strings.Cut(text[open+1:], mark)
		beginsWord := open == 0 || strings.Contains(" ([", text[open-1:open])
		if !closed || !beginsWord || (rest != "" && !strings.Contains(" )],;:.", rest[:1])) {
			return out.String() + Hidden
		}
		switch {
		case mark == "`":
			out.WriteString(mark + withoutKeys(inside) + mark)
		case f.showsQuoted(inside), strings.HasPrefix(rest, " in docs/"): // the latter is a heading of the manual
			out.WriteString(mark + inside + mark)
		default:
			out.WriteString(Hidden)
		}
		text = rest
	}
}

// showsQuoted reports whether a quoted key or word stays.
func (f *Filter) showsQuoted(text string) bool {
	key, err := shard.ParseUserKey(text)
	return f.mayReadFormatted(text) || (f.echoes && (f.named[text] || (err == nil && f.named[string(key)])))
}

// mayReadFormatted reports whether the caller may read a formatted key, as far as it has not been cut.
func (f *Filter) mayReadFormatted(text string) bool {
	key, err := shard.ParseUserKey(strings.TrimSuffix(text, "…"))
	return err == nil && f.mayRead(string(key))
}

func withoutKeys(command string) string {
	name := commandName.FindString(command)
	if name == command || keylessCommand.MatchString(command) {
		return command
	}
	return strings.TrimSpace(name + " …")
}

// Error returns the status of an error, without the keys that the caller may not read. It keeps the code, and the type
// that api.Error restores.
func (f *Filter) Error(err error) error {
	if f == nil || err == nil {
		return err
	}
	echoing := *f
	echoing.echoes = true
	st := status.Convert(api.Status(err))
	filtered := status.New(st.Code(), echoing.Text(st.Message()))
	for _, d := range st.Details() {
		detail, ok := d.(*kiloraftpb.ErrorDetail)
		if !ok {
			continue
		}
		if typed, err := shard.DecodeError(detail.Error); err == nil && typed != nil {
			detail.Error = shard.AppendError(nil, echoing.typedError(typed))
			filtered, _ = filtered.WithDetails(detail) // it fails only for the code OK
		}
	}
	return filtered.Err()
}

// typedError filters an error of package shard's closed set, which it may change.
func (f *Filter) typedError(err error) error {
	switch e := err.(type) {
	case *shard.InvalidError:
		return &shard.InvalidError{Field: f.Text(e.Field), Reason: f.Text(e.Reason)}
	case *shard.NotReadyError:
		return &shard.NotReadyError{Shard: e.Shard, Reason: f.Text(e.Reason)}
	case *shard.NotLeaderError:
		return &shard.NotLeaderError{Shard: e.Shard, Leader: e.Leader}
	case *shard.WrongShardError:
		return &shard.WrongShardError{Shard: e.Shard} // without descriptors
	}
	if text := f.Text(err.Error()); text != err.Error() {
		return &shard.InternalError{Reason: text}
	}
	return err
}
