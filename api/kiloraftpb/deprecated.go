package kiloraftpb

import "google.golang.org/protobuf/reflect/protoreflect"

// The getters of renamed fields. The fields have kept their numbers, and a message cannot have a second name for one.

// GetFromNode returns SourceNode.
//
// Deprecated: use GetSourceNode.
func (x *ChangeReplicasRequest) GetFromNode() uint64 { return x.GetSourceNode() }

// GetToNode returns TargetNode.
//
// Deprecated: use GetTargetNode.
func (x *ChangeReplicasRequest) GetToNode() uint64 { return x.GetTargetNode() }

// GetFromNode returns SourceNode.
//
// Deprecated: use GetSourceNode.
func (x *ForecastChange) GetFromNode() uint64 { return x.GetSourceNode() }

// GetToNode returns TargetNode.
//
// Deprecated: use GetTargetNode.
func (x *ForecastChange) GetToNode() uint64 { return x.GetTargetNode() }

// GetFromNode returns SourceNode.
//
// Deprecated: use GetSourceNode.
func (x *Operation) GetFromNode() uint64 { return x.GetSourceNode() }

// GetToNode returns TargetNode.
//
// Deprecated: use GetTargetNode.
func (x *Operation) GetToNode() uint64 { return x.GetTargetNode() }

// GetToNode returns TargetNode.
//
// Deprecated: use GetTargetNode.
func (x *TransferLeaderRequest) GetToNode() uint64 { return x.GetTargetNode() }

// GetFloor returns GcThreshold.
//
// Deprecated: use GetGcThreshold.
func (x *InspectKeyResponse) GetFloor() uint64 { return x.GetGcThreshold() }

// GetTrace returns Marker.
//
// Deprecated: use GetMarker.
func (x *KeyVersion) GetTrace() bool { return x.GetMarker() }

// GetLeadersDigest returns LeaderDigest.
//
// Deprecated: use GetLeaderDigest.
func (x *ReplicaCheck) GetLeadersDigest() []byte { return x.GetLeaderDigest() }

// GetLeft returns Parent.
//
// Deprecated: use GetParent.
func (x *ShardSplit) GetLeft() *Descriptor { return x.GetParent() }

// GetRight returns Child.
//
// Deprecated: use GetChild.
func (x *ShardSplit) GetRight() *Descriptor { return x.GetChild() }

// In release f564b88 the service KV was in kiloraft.proto, and programs that use reflection found it and its messages through
// File_api_kiloraft_proto. So that variable lists them, too. The global registry has the two files as they are.
func init() {
	file_api_kiloraft_proto_init()
	file_api_deprecated_kv_proto_init()
	File_api_kiloraft_proto = joinedFile{File_api_kiloraft_proto, File_api_deprecated_kv_proto}
}

// joinedFile is a file with the messages and services of a second one after its own.
type joinedFile struct {
	protoreflect.FileDescriptor
	second protoreflect.FileDescriptor
}

func (f joinedFile) Messages() protoreflect.MessageDescriptors {
	return joinedMessages{f.FileDescriptor.Messages(), f.second.Messages()}
}

func (f joinedFile) Services() protoreflect.ServiceDescriptors {
	return joinedServices{f.FileDescriptor.Services(), f.second.Services()}
}

type joinedMessages struct {
	protoreflect.MessageDescriptors
	second protoreflect.MessageDescriptors
}

func (l joinedMessages) Len() int { return l.MessageDescriptors.Len() + l.second.Len() }

func (l joinedMessages) Get(i int) protoreflect.MessageDescriptor {
	if n := l.MessageDescriptors.Len(); i >= n {
		return l.second.Get(i - n)
	}
	return l.MessageDescriptors.Get(i)
}

func (l joinedMessages) ByName(name protoreflect.Name) protoreflect.MessageDescriptor {
	if d := l.MessageDescriptors.ByName(name); d != nil {
		return d
	}
	return l.second.ByName(name)
}

type joinedServices struct {
	protoreflect.ServiceDescriptors
	second protoreflect.ServiceDescriptors
}

func (l joinedServices) Len() int { return l.ServiceDescriptors.Len() + l.second.Len() }

func (l joinedServices) Get(i int) protoreflect.ServiceDescriptor {
	if n := l.ServiceDescriptors.Len(); i >= n {
		return l.second.Get(i - n)
	}
	return l.ServiceDescriptors.Get(i)
}

func (l joinedServices) ByName(name protoreflect.Name) protoreflect.ServiceDescriptor {
	if d := l.ServiceDescriptors.ByName(name); d != nil {
		return d
	}
	return l.second.ByName(name)
}
