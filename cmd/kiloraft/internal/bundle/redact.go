package bundle

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	// shownFields are the fields of bytes or text that no user of the cluster chooses, and that quote no key.
	shownFields = strings.Fields(`
		StatusResponse.cluster_id StatusResponse.joining FaultTolerance.localities
		NodeInfo.address NodeInfo.http_address NodeInfo.version NodeInfo.state NodeInfo.locality NodeInfo.outlook
		RecurringRefusal.method RefusedStore.address RefusedStore.reason
		ReplicaInfo.split_reason ReplicaCheck.state HeldPart.attempt Operation.kind Operation.state Restore.phase
		Setting.name Setting.kind Setting.value Setting.default Setting.min Setting.max Setting.doc
		HistoryNode.gap ClusterEvent.kind ClusterEvent.name ClusterEvent.value CallerRow.method
		ShardEvent.kind HistoryResponse.events_warning`)
	// labelledFields are the texts that get labels.
	labelledFields = strings.Fields(`Limit.user CallerRow.host CallerRow.user CallerRow.certificate CallerRow.prefix`)
	// fullKeyFields begin with a keyspace, which stays.
	fullKeyFields = strings.Fields(`
		Descriptor.start Descriptor.end ReplicaInfo.split_key ReplicaInfo.load_split_key HotKey.key LargeKey.key
		Sweep.start Sweep.end HeldPart.anchor BlockedKeys.start BlockedKeys.end ShardEvent.start ShardEvent.end`)
)

const leftOut = "(left out)"

func label(rank int) string { return fmt.Sprintf("hidden-%07d", rank) }

// redact replaces bytes and the names of users by labels, and leaves other texts out. Labels keep equality and order
// over all messages, so spans still fit together, and contain the keys that they did.
func redact(messages []proto.Message) {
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

// hide changes all fields of bytes or text that are not shown.
func hide(messages []proto.Message, labelOf func(string) string) {
	for _, m := range messages {
		_ = protorange.Range(m.ProtoReflect(), func(p protopath.Values) error { // no step fails
			last, parent := p.Index(-1), p.Index(max(p.Len()-2, 0))
			switch last.Step.Kind() {
			case protopath.FieldAccessStep:
				if hidden, ok := hiddenValue(last.Step.FieldDescriptor(), last.Value, labelOf); ok {
					parent.Value.Message().Set(last.Step.FieldDescriptor(), hidden)
				}
			case protopath.ListIndexStep:
				if hidden, ok := hiddenValue(parent.Step.FieldDescriptor(), last.Value, labelOf); ok {
					parent.Value.List().Set(last.Step.ListIndex(), hidden)
				}
			}
			return nil
		})
	}
}

// hiddenValue reports false for a value that stays. An empty key does: it is no bound.
func hiddenValue(field protoreflect.FieldDescriptor, v protoreflect.Value,
	labelOf func(string) string) (protoreflect.Value, bool) {
	name := strings.TrimPrefix(string(field.FullName()), "kiloraft.v1.")
	switch content := v.Interface().(type) {
	case string:
		if slices.Contains(labelledFields, name) {
			return protoreflect.ValueOfString(labelOf(content)), content != "*" // which stands for all other callers
		}
		return protoreflect.ValueOfString(leftOut), !slices.Contains(shownFields, name)
	case []byte:
		keyspace := 0
		if slices.Contains(fullKeyFields, name) {
			keyspace = 1
		}
		if len(content) > keyspace && !slices.Contains(shownFields, name) {
			return protoreflect.ValueOfBytes(append(content[:keyspace:keyspace], labelOf(string(content[keyspace:]))...)), true
		}
	}
	return v, false
}
