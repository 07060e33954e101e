package bundle

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kiloraft/kiloraft/api/redact"
)

const leftOut = "(left out)"

func label(rank int) string { return fmt.Sprintf("hidden-%07d", rank) }

// anonymize replaces bytes and the names of users by labels, and leaves other texts out. Labels keep equality and order
// over all messages, so spans still fit together, and contain the keys that they did.
func anonymize(messages []proto.Message) {
	var names []string
	hide(messages, func(name string) string {
		names = append(names, name)
		return name
	})
	slices.Sort(names)
	names = slices.Compact(names)
	hide(messages, func(name string) string {
		rank, _ := slices.BinarySearch(names, name)
		return label(rank + 1)
	})
}

// hide changes all fields of bytes or text that are not public.
func hide(messages []proto.Message, labelOf func(string) string) {
	for _, m := range messages {
		redact.Rewrite(m.ProtoReflect(), func(field protoreflect.FieldDescriptor, value string) string {
			return hiddenValue(field, value, labelOf)
		})
	}
}

// hiddenValue keeps an empty key, which is no bound, and "*", which stands for all other callers.
func hiddenValue(field protoreflect.FieldDescriptor, value string, labelOf func(string) string) string {
	class, keyspace := redact.ClassOf(field), 0
	if class.HasKeyspace() {
		keyspace = 1
	}
	isName := class == redact.Name || class == redact.KeyText
	switch {
	case class == redact.Public, len(value) <= keyspace, isName && value == "*":
		return value
	case isName, field.Kind() == protoreflect.BytesKind:
		return value[:keyspace] + labelOf(value[keyspace:])
	}
	return leftOut
}
