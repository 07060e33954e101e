package kiloraftpb

import (
	"testing"

	"google.golang.org/protobuf/reflect/protodesc"
)

func TestTheFileListsTheDeprecatedService(t *testing.T) {
	file := File_api_kiloraft_proto
	if file.Messages().ByName("GetRequest") != (&GetRequest{}).ProtoReflect().Descriptor() ||
		file.Messages().ByName("InfoRequest") != (&InfoRequest{}).ProtoReflect().Descriptor() || file.Messages().ByName("Absent") != nil {
		t.Error("messages are not found by name")
	}
	whole, err := protodesc.NewFile(protodesc.ToFileDescriptorProto(file), nil)
	if err != nil {
		t.Fatal(err)
	}
	if services := whole.Services(); services.ByName("KV") == nil || services.ByName("Admin") == nil || file.Services().ByName("KV") == nil {
		t.Errorf("the services are %v", services)
	}
}
