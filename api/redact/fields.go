package redact

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Class says what a field of bytes or text contains.
type Class byte

const (
	Unlisted   Class = iota // it may contain anything
	Public                  // no user of the cluster chooses it, and it names no key
	Internal                // it names no key, but says more about an organization than a bug report should
	Name                    // of a user or a client
	Text                    // a sentence, which may quote keys
	Secret                  // it is derived from keys or values, and readers cope with an empty one
	KeyText                 // a user key as shard.AbbreviateUserKey writes it, or "*"
	Key                     // a user key
	FullKey                 // a key with its keyspace
	Bound                   // a user key at which a shard, a limit, a pin or a row starts or ends
	FullBound               // such a key with its keyspace
	FullCursor              // a FullKey whose change between two responses shows progress
)

var classes = byField(map[Class]string{
	Public: `
		StatusResponse.cluster_id StatusResponse.joining FaultTolerance.localities
		NodeInfo.address NodeInfo.http_address NodeInfo.version NodeInfo.state NodeInfo.locality
		RecurringRefusal.method RefusedStore.address RefusedStore.reason
		ReplicaInfo.split_reason ReplicaCheck.state HeldPart.attempt Operation.kind Operation.state Restore.phase
		Setting.name Setting.kind Setting.value Setting.default Setting.min Setting.max Setting.doc Setting.member_value
		HistoryNode.gap ClusterEvent.kind ClusterEvent.name ClusterEvent.value CallerRow.method
		ShardEvent.kind HistoryResponse.events_warning ForecastChange.kind StandbyStatus.state CaptureResponse.content`,
	Internal: `
		NodeInfo.name NodeInfo.etcd_urls Pin.locality Pin.leader_locality
		ExpiringCertificate.name ExpiringCertificate.file ExpiringClient.name ExpiringClient.address
		NodeCertificates.address ConnectedCertificate.address Revocation.name Revocation.serial Revocation.issuer
		Certificate.name Certificate.role Certificate.serial Certificate.issuer Certificate.authority
		Backup.owner Backup.location Backup.chain RestoreProgress.step
		StandbyStatus.source Status.id Source.id Source.name Fence.standby Hold.standby`,
	Name: `Limit.user CallerRow.host CallerRow.user CallerRow.certificate`,
	Text: `
		StatusResponse.problems NodeInfo.outlook ReplicaInfo.split_refusal SnapshotSize.split_refusal
		ReplicaCheck.reason Setting.problem Forecast.waits Operation.progress Operation.reason PlacementNote.text
		ExplainPlacementResponse.lines PinInfo.obstacle StayingBorder.reason
		Backup.trouble Restore.description PrefixRestore.description StandbyStatus.stopped Record.stopped`,
	Secret:  `ReplicaCheck.digest ReplicaCheck.leader_digest Restore.command PrefixRestore.command`,
	KeyText: `CallerRow.prefix`,
	Key:     `HeatRow.hot_key HeatRow.prefix RestoreProgress.acknowledged_key PrefixRestore.target`,
	FullKey: `
		ReplicaInfo.split_key ReplicaInfo.load_split_key SnapshotSize.split_key HotKey.key LargeKey.key
		Sweep.end HeldPart.anchor BlockedKeys.start BlockedKeys.end`,
	Bound: `
		Limit.prefix Pin.prefix HeatRow.start Operation.border ShardSplit.key Border.key StayingBorder.key
		SetLimitResponse.borders RemoveLimitResponse.borders SetPinResponse.boundaries MergePrefixResponse.removable
		PlanSplitResponse.keys`,
	FullBound:  `Descriptor.start Descriptor.end ShardEvent.start ShardEvent.end SplitPart.start SplitPart.end`,
	FullCursor: `Sweep.start`,
})

// fieldName is a field with its message, without the package.
type fieldName struct{ message, field protoreflect.Name }

func byField(lists map[Class]string) map[fieldName]Class {
	all := map[fieldName]Class{}
	for class, list := range lists {
		for _, name := range strings.Fields(list) {
			message, field, _ := strings.Cut(name, ".")
			all[fieldName{protoreflect.Name(message), protoreflect.Name(field)}] = class
		}
	}
	return all
}

// ClassOf returns the class of a field of bytes or text.
func ClassOf(field protoreflect.FieldDescriptor) Class {
	return classes[fieldName{field.Parent().Name(), field.Name()}]
}

// HasKeyspace reports whether the first byte of such a field is a keyspace.
func (c Class) HasKeyspace() bool { return c == FullKey || c == FullBound || c == FullCursor }

// Rewrite replaces each value of bytes or text in a message that is set, also in nested messages, lists and the values
// of maps. The keys of maps stay: they are the names of metrics.
func Rewrite(m protoreflect.Message, replace func(field protoreflect.FieldDescriptor, value string) string) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.IsMap():
			v.Map().Range(func(key protoreflect.MapKey, element protoreflect.Value) bool {
				if next, changed := rewriteValue(field, element, replace); changed {
					v.Map().Set(key, next)
				}
				return true
			})
		case field.IsList():
			for i := range v.List().Len() {
				if next, changed := rewriteValue(field, v.List().Get(i), replace); changed {
					v.List().Set(i, next)
				}
			}
		default:
			if next, changed := rewriteValue(field, v, replace); changed {
				m.Set(field, next)
			}
		}
		return true
	})
}

func rewriteValue(
	field protoreflect.FieldDescriptor, v protoreflect.Value, replace func(protoreflect.FieldDescriptor, string) string,
) (next protoreflect.Value, changed bool) {
	kind := field.Kind()
	if field.IsMap() {
		kind = field.MapValue().Kind()
	}
	switch kind {
	case protoreflect.MessageKind:
		Rewrite(v.Message(), replace)
	case protoreflect.StringKind:
		text := replace(field, v.String())
		return protoreflect.ValueOfString(text), text != v.String()
	case protoreflect.BytesKind:
		if content := replace(field, string(v.Bytes())); content != string(v.Bytes()) {
			return protoreflect.ValueOfBytes([]byte(content)), true
		}
	}
	return v, false
}
