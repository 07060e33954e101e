// Command protos prints the fields and methods of the protobuf package kiloraft.v1, in the tree in which it is run.
package main

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

func main() {
	protoregistry.GlobalFiles.RangeFilesByPackage("kiloraft.v1", func(file protoreflect.FileDescriptor) bool {
		printFields(file.Messages())
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				m := methods.Get(j)
				fmt.Println("rpc", m.FullName(), m.Input().Name(), m.Output().Name())
			}
		}
		return true
	})
}

func printFields(messages protoreflect.MessageDescriptors) {
	for i := range messages.Len() {
		fields := messages.Get(i).Fields()
		for j := range fields.Len() {
			f := fields.Get(j)
			fmt.Println("proto", f.FullName(), f.Number(), f.Cardinality(), f.Kind())
		}
		printFields(messages.Get(i).Messages())
	}
}
